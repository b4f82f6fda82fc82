/**
 * A history is a log of what the processes did. Each process appends one line per event as it happens, with a `HistoryWriter`. All
 * timestamps come from the machine-wide monotonic clock. The invariants are in `rules/`.
 */

import { readFileSync } from 'node:fs'
import { ExclusionRule } from './rules/exclusion.js'

interface Timestamped {
  readonly atNs: bigint
}

interface HolderEvent extends Timestamped {
  /** The process and its claim, such as `3.1`. A holder's operations are sequential. */
  readonly holder: string
}

/** A holder entered or left the critical section. */
export interface HoldRecord extends HolderEvent {
  readonly kind: 'in' | 'out'
  readonly name: string
  readonly fencingToken: number
  readonly permits: number
  readonly exclusive: boolean
  /** The lock's total number of permits. Undefined: unlimited. */
  readonly limit?: number
  /** The time until which the lock was guaranteed to be held, as the lock reported on entry. Undefined: until the holder left. */
  readonly untilNs?: bigint
  /** Identifies the store's grant, which all holders of a series of local handoffs share. Undefined: unknown. */
  readonly grantId?: string
  /** When the process last had no claim on the name. The store's grant is newer than that. */
  readonly idleAtNs?: bigint
}

/** The method with which a claim obtains its lock. `request` is that of the Web Locks API. */
export type LockMethod = 'acquire' | 'using' | 'once' | 'lead' | 'request'

/** The lease that a new holder found in its first statement. */
export interface StartRecord extends HolderEvent {
  readonly kind: 'start'
  readonly names: readonly string[]
  readonly method: LockMethod
  readonly ttlMs: number
  readonly remainingMs: number
  /** The most time that can have passed between the delivery of the lock and the reading of `remainingMs`. */
  readonly uncertaintyMs: number
}

/** A holder checked its lease: the lock is guaranteed to be held until `untilNs`. */
export interface LeaseCheckRecord extends HolderEvent {
  readonly kind: 'look'
  readonly name: string
  readonly untilNs: bigint
}

export type CallKind = 'acquire' | 'attempt' | 'extend' | 'release'

/** A call was invoked. */
export interface InvocationRecord extends HolderEvent {
  readonly kind: 'ask'
  readonly call: CallKind
  readonly names: readonly string[]
  /** The time within which the call must settle. */
  readonly boundMs: number
  readonly priority?: number
  /** See {@link HoldRecord.limit}. */
  readonly limit?: number
}

/** The holder's pending call settled. */
export interface CompletionRecord extends HolderEvent {
  readonly kind: 'told'
  /** `granted`, `busy`, …: see `rules/calls.ts`. */
  readonly answer: string
}

/** The server confirmed that a claim is queued. */
export interface QueuedRecord extends HolderEvent {
  readonly kind: 'queued'
  readonly name: string
}

/** The fenced resource accepted or rejected a write. */
export interface WriteRecord extends HolderEvent {
  readonly kind: 'write'
  readonly name: string
  readonly fencingToken: number
  readonly accepted: boolean
}

/** The first record of a run: its configuration and the guarantees to check. */
export interface RunRecord extends Timestamped {
  readonly kind: 'run'
  readonly topology: string
  readonly seed: number
  /** Whether mutual exclusion is guaranteed. */
  readonly exclusive: boolean
  /** The names that are force-released or deleted, and are therefore exempt from mutual exclusion. */
  readonly revokedNames?: readonly string[] | undefined
  /** Tokens are ordered between grants that are at least this far apart. Undefined: no guarantee of token order. */
  readonly tokenGapMs?: number | undefined
  /** Every waiter is served within this time, and no lock is lost. Undefined: no guarantee of progress. */
  readonly servedWithinMs?: number | undefined
  /** Multiplies the time after which a call counts as hung. Default: 1. */
  readonly timeoutFactor?: number | undefined
  /** The maximum number of later claims from other processes that may overtake a waiter. Undefined: no fairness guarantee. */
  readonly overtaken?: number
  /** The warning codes that processes may emit. */
  readonly warnings: readonly string[]
}

/** A server or network fault was injected. */
export interface FaultRecord extends Timestamped {
  readonly kind: 'fault'
  readonly what: string
}

/** The current fault ended. */
export interface FaultEndRecord extends Timestamped {
  readonly kind: 'calm'
}

/** All faults have ended. Each of these processes must acquire each of these locks again within `recoverMs`. */
export interface HealedRecord extends Timestamped {
  readonly kind: 'healed'
  readonly processes: readonly string[]
  readonly names: readonly string[]
  readonly recoverMs: number
}

/** A process is about to be killed, stopped (by SIGSTOP or a blocked event loop) or continued. */
export interface SignalRecord extends Timestamped {
  readonly kind: 'killed' | 'stopped' | 'continued'
  readonly process: string
}

/** A process exited after the test requested a shutdown. */
export interface ExitRecord extends Timestamped {
  readonly kind: 'ended'
  readonly process: string
  /** Null if the process did not exit on its own. */
  readonly code: number | null
  /** The process's stdout and stderr. */
  readonly output: string
}

export type HistoryEvent =
  | HoldRecord
  | StartRecord
  | LeaseCheckRecord
  | InvocationRecord
  | CompletionRecord
  | QueuedRecord
  | WriteRecord
  | RunRecord
  | FaultRecord
  | FaultEndRecord
  | HealedRecord
  | SignalRecord
  | ExitRecord

export interface HistoryReport {
  /** Number of entries into a critical section. */
  readonly entries: number
  /** The maximum number of permits of one lock that were in use at the same time. */
  readonly maxPermitsInUse: number
  /** Descriptions of the invariant violations; empty if there are none. */
  readonly violations: readonly string[]
}

/** Reads the events of a history file, in the order in which they were written. */
export function readEvents(file: string): HistoryEvent[] {
  const lines = readFileSync(file, 'utf8').split('\n').slice(0, -1)
  return lines.map((line) => JSON.parse(line, (key, value) => (key.endsWith('Ns') ? BigInt(value) : value)))
}

/** {@link readEvents} for a file that contains only `in` and `out` records. */
export const readHoldRecords = readEvents as (file: string) => HoldRecord[]

/** Sorts events by time. Within the same nanosecond, `out` records come first. */
export function sortByTime<E extends HistoryEvent>(events: readonly E[]): E[] {
  const rank = ({ kind }: HistoryEvent) => (kind === 'out' ? 0 : 1)
  return [...events].sort((a, b) => (a.atNs === b.atNs ? rank(a) - rank(b) : a.atNs < b.atNs ? -1 : 1))
}

/**
 * Checks the hold intervals against the mutual exclusion rule.
 *
 * @param limit the number of permits of each lock; `Infinity` for readers
 * @param endedAtNs the kill time of each holder that never left; its hold ends at that time
 */
export function checkIntervals(
  records: readonly HoldRecord[],
  limit: number,
  endedAtNs: ReadonlyMap<string, bigint> = new Map(),
): HistoryReport {
  const rule = new ExclusionRule(true)
  const violations = sortByTime(records).flatMap((record) => {
    const untilNs = endedAtNs.get(record.holder)
    return rule.check({ ...record, limit, ...(untilNs !== undefined && { untilNs }) })
  })
  return { entries: rule.entries, maxPermitsInUse: rule.maxPermitsInUse, violations }
}
