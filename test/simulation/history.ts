/** What the applications have observed. Times are true times, and `NEVER` until the event has happened. */

import type { AcquireOptions, LockInfo, OnceOptions } from '../../src/index.js'
import type { Scenario } from './scenario.js'
import type { Link } from './world/network.js'
import type { SimulatedProcess } from './world/process.js'
import type { Period } from './world/world.js'

export const NEVER = Number.POSITIVE_INFINITY

/** A process with one locksmith. */
export interface Participant {
  readonly process: SimulatedProcess
  readonly link: Link
  readonly closedAtMs: number
  readonly warnings: readonly { readonly code: string; readonly atMs: number }[]
  /** When the package reported the loss of a rate limiter's concurrency slot. */
  readonly slotLossesMs: readonly number[]
}

/** One call of a method of the package. */
export interface Call {
  readonly label: string
  readonly method: string
  readonly caller: Participant
  readonly names: readonly string[]
  readonly calledAtMs: number
  settledAtMs: number
  result?: unknown
  error?: Error & { code?: unknown }
  /** The documented time limit of a call that is not a lock request. */
  limitMs?: number
  /** The hold that `extend()` extends, or that `restore()` takes over. */
  renews?: Hold
  /** The only holder that a forced release is to remove. */
  readonly removes?: LockInfo
}

/** The share of a lock that a holder has. Holders conflict if their shares add up to more than 1, or one of them is exclusive. */
export type Share = number | 'exclusive'

export interface LockRequest extends Call {
  readonly share: Share
  readonly options: OnceOptions & Pick<AcquireOptions, 'idempotent'> & { readonly ttlMs: number; readonly waitMs: number }
  /** When the store had last responded to the process. */
  readonly lastReplyAtMs: number
  abortedAtMs: number
  /** When the store reported that the request is in its queue. Known only if the process had no other request for the name. */
  queuedAtMs: number
  /** Only a leader has several. */
  readonly holds: Hold[]
  run?: Run
}

/** Half of the scheduled jobs return nothing, so that their result records their start. */
export function returnsNothing({ label, options }: LockRequest): boolean {
  return options.everyMs !== undefined && Number.parseInt(label.slice(1), 10) % 2 === 0
}

export interface Hold {
  readonly request: LockRequest
  /** The first hold of a lock that was transferred with `serialize()`. */
  readonly origin: Hold | undefined
  readonly token: number
  readonly startMs: number
  /** The first `remainingMs`, plus any pause between the package's check and the holder's. Undefined for a Web Lock, which has none. */
  readonly initialMs: number | undefined
  /** When the holder last read `remainingMs`, and the latest time that any reading promised. */
  checkedAtMs: number
  guaranteedUntilMs: number
  longestLeaseMs: number
  /** When the holder stopped working, or its signal aborted. */
  endMs: number
  /** When the callback returned, or the holder called `release()`. */
  releasedAtMs: number
  /** When the package reported the lock as lost, and why. */
  lostAtMs: number
  lossReason?: string
  /** The callback has examined its aborted signal, or called `guard()`. */
  hasHandledLoss?: boolean
  downgradedAtMs: number
  /** The latest time until which its calls of `extend()` can keep the lock. */
  extendedUntilMs?: number
  isTransferred?: boolean
  /** The store has confirmed the release, and with it the result of a job. */
  isReleased?: boolean
  hasFailed?: boolean
}

/** One run of a workflow, whose steps share the lock of an owner. Each of their handles is a {@link Hold}. */
export interface Run {
  readonly owner: string
  readonly names: readonly string[]
  readonly share: Share
  readonly ttlMs: number
  /** No step extends the lock by more. */
  readonly longestLeaseMs: number
  readonly isIdempotent: boolean
  readonly startMs: number
  readonly requests: LockRequest[]
  readonly releases: (Call & { readonly hold: Hold })[]
  /** When the engine scheduled the step that releases the lock. */
  lastStepAtMs: number
  /** When a last step began in which `restore()` rejected with `LOCK_LOST` for every name. */
  foundEmptyAtMs?: number
  /** What the owner still held after that step had succeeded, and all attempts had ended. */
  readonly remains: {
    readonly name: string
    /** When the lookup began, and when it ended. */
    readonly atMs: number
    readonly untilMs: number
    readonly kind: 'nothing' | 'committed' | 'provisional' | 'unknown'
  }[]
}

export interface GuardedTransaction {
  readonly hold: Hold
  readonly beganAtMs: number
  readonly calledAtMs: number
  guardedAtMs: number
  endMs: number
  isCommitted?: boolean
  /** It has committed after another guarded transaction that its snapshot did not include. */
  hasLostUpdate?: boolean
}

/** A write of a guard record, with which a process prepares to pass the lock on. */
interface GuardRevocation {
  readonly key: string
  readonly process: SimulatedProcess
  readonly sentAtMs: number
  readonly writtenAtMs: number
}

/** A call of `using()` or `tryUsing()` of the rate limiter. Its `waitMs` is 0 for a single attempt. */
export interface LimitedCall extends Call {
  readonly weight: number
  readonly waitMs: number
  abortedAtMs: number
  /** When its callback started and ended. */
  startMs: number
  endMs: number
  /** Its process was paused between the limiter's check and the callback's first statement, which is beyond any library. */
  isPreempted?: boolean
  /** What its `actualWeight` returned. */
  actualWeight?: number | undefined
}

export interface Pause extends Call {
  readonly durationMs: number
}

interface ServerFault extends Period {
  /** Set if it affects only the connections of this process. */
  readonly process?: SimulatedProcess
  /** The server is down or quarantined. */
  readonly isDown?: boolean
}

/** An event after which a single server may lack writes that it has acknowledged. `deletion`: of all rows of a running database. */
export interface DataLoss {
  readonly kind: 'restart' | 'replacement' | 'failover' | 'restore' | 'flush' | 'eviction' | 'deletion'
  readonly atMs: number
  /** The last use that the grace record shows afterward. `-NEVER` if it is gone. */
  readonly recordUsedAtMs: number
  /** A Redis server that serves requests from its start. */
  readonly isYoung?: boolean
  /** The connections to a database have stayed open. */
  readonly keepsConnections?: boolean
  /** When the data that a database continues with was current. */
  readonly copiedAtMs?: number
  /** When a process next wrote the grace record. A grace period counts from this time at the latest. */
  checkedAtMs: number
  /** That process. */
  checker?: SimulatedProcess
}

/** A message on Redis that asks all processes to verify their locks. */
export interface VerificationCall {
  readonly atMs: number
  /** It does not repeat an earlier message. */
  readonly isFirst: boolean
  readonly subscribers: readonly SimulatedProcess[]
}

export class History {
  readonly participants: Participant[] = []
  readonly calls: Call[] = []
  readonly requests: LockRequest[] = []
  readonly holds: Hold[] = []
  readonly runs: Run[] = []
  readonly transactions: GuardedTransaction[] = []
  /** Only those that have changed their record. */
  readonly guardRevocations: GuardRevocation[] = []
  readonly limitedCalls: LimitedCall[] = []
  readonly pauses: Pause[] = []
  /** The forced releases of a limiter's quotas. */
  readonly resets: Call[] = []
  readonly outages: Period[] = []
  /** Faults of a server that are less than an outage, and those that affect only a minority of a quorum. */
  readonly serverFaults: ServerFault[] = []
  readonly minorityFaults: ServerFault[] = []
  /** When a server of a quorum failed as the scenario has planned. The time for which it stays down excuses nothing. */
  readonly failuresMs: number[] = []
  readonly clockChanges: { readonly atMs: number; readonly byMs: number }[] = []
  /** When the store may have lost data. On a quorum, a majority has. */
  readonly deletionsMs: number[] = []
  /** When any server may have continued with older data, or with a part of it. */
  readonly partialLossesMs: number[] = []
  /** Not for a quorum. */
  readonly losses: DataLoss[] = []
  /** When a single server restarted or failed over, with settings which prove that it has lost nothing. */
  readonly losslessChangesMs: number[] = []
  readonly graceRecordWritesMs: number[] = []
  /** When a database's deleted grace record was replaced by one whose first use is no later than that of a predecessor. */
  readonly backdatedGraceRecordsMs: number[] = []
  readonly verificationCalls: VerificationCall[] = []
  /** Unhandled rejections, uncaught exceptions and failed assertions of the workload. */
  readonly crashes: unknown[] = []

  constructor(readonly scenario: Scenario) {}

  addLoss(loss: Omit<DataLoss, 'checkedAtMs'>): void {
    const { kind, atMs } = loss
    this.losses.push({ ...loss, checkedAtMs: NEVER })
    this.deletionsMs.push(atMs)
    if (kind !== 'flush' && kind !== 'deletion') this.partialLossesMs.push(atMs)
  }

  onGraceRecordWritten(process: SimulatedProcess): void {
    this.graceRecordWritesMs.push(process.world.nowMs)
    for (const loss of this.losses.filter(({ checker }) => checker === undefined)) {
      loss.checkedAtMs = process.world.nowMs
      loss.checker = process
    }
  }
}
