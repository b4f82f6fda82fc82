/**
 * How a store tells that its server may have lost grants, as in a restart or a failover. A store grants every name whose state it lacks, so
 * new grants must then wait until the lost leases have ended. `lease/grace-gate.ts` enforces that, and `grace-record.ts` has the rules.
 */

import { formatIsoDate, wallMs } from '../util/time/native-timers.js'

/** Why the store may have lost locks. `flush` includes an eviction. */
export type LossCause = 'restart' | 'failover' | 'restore' | 'flush'

/** A time in which no lock is granted, because the store may have lost locks whose holders are still running. */
export interface GracePeriod {
  /** What happened to the server. */
  readonly cause: LossCause
  /** Milliseconds until locks are granted again. After a `flush`, they are granted as soon as every process has checked its locks. */
  readonly remainingMs: number
}

/** A grace period, with what decides whether a request is exempt from it. */
export interface Pause extends GracePeriod {
  /** How long ago the lost writes were made, at the latest. */
  readonly elapsedMs: number
  /** For how long grants had then already been withheld, because of an earlier loss. */
  readonly earlierMs?: number | undefined
  /** A write has survived if this many replicas acknowledged it. Undefined if no number is enough. */
  readonly minReplicas?: number | undefined
}

export interface LossCheck {
  readonly graceMs: number
  /** The {@link LossReport.record} of the caller's last check. */
  readonly remembered: unknown
  /** For how long the server has refused connections since. It has renewed no lease in that time. */
  readonly refusedMs: number
  /** The stamp for which the caller has verified its locks. */
  readonly verifiedStamp: string | undefined
  /** No request waits for the result, so the check may take longer. */
  readonly isRoutine: boolean
}

export interface LossReport {
  /** Changes whenever the holders must verify their locks. */
  readonly stamp: string
  readonly record: unknown
  readonly pause: Pause | undefined
  /** The server has just started. Processes that know of a loss get this long to reconnect and report it. */
  readonly settleMs?: number
}

export interface LossListener {
  /** The server may be another one, or have lost data. Called before any grant is delivered that could depend on the loss. */
  onDoubt(): void
  /** The only address of the server has refused a connection. */
  onRefused(): void
}

export interface LossMonitor {
  /** A check would have to connect first. */
  readonly isDisconnected?: boolean
  /** Identifies the server of a lock, across failovers. The first check may change the result. Undefined if losses cannot be detected. */
  getServer(name: string): string | undefined
  /** Returns a function that removes the listener. */
  watch(listener: LossListener): () => void
  /** Records that a server is in use, and any loss that the caller knows of. Resolves to undefined if losses cannot be detected there. */
  check(server: string, check: LossCheck): Promise<LossReport | undefined>
  /** Returns the grace period that ends last, if any process has begun one. Writes nothing. */
  findGracePeriod(): Promise<GracePeriod | undefined>
}

/** The result of {@link LossMonitor.getServer} where one server has all locks. */
export const ONLY_SERVER = ''

export const DEFAULT_GRACE_MS = 30_000

const MIN_CHECK_INTERVAL_MS = 100

/** How often a process that uses locks checks its server. The holder of a long lease learns of its loss this way. */
export function getCheckIntervalMs(graceMs: number): number {
  return Math.max(MIN_CHECK_INTERVAL_MS, graceMs / 10)
}

/** The drivers have no common property for the system's error code, but each has it in the message. */
export function isConnectionRefused({ message }: Error): boolean {
  return message.includes('ECONNREFUSED')
}

const CAUSES: Readonly<Record<LossCause, string>> = {
  restart: 'the server was restarted or replaced, and may have lost locks whose holders are still running',
  failover: 'the server has failed over, and may have lost locks whose holders are still running',
  restore: 'the server was restored from older data, and may have lost locks whose holders are still running',
  flush: 'Redis was flushed or has evicted a lock, and a connected process has yet to check its locks',
}

/** Says why locks wait, and until when. */
export function describeGracePeriod({ cause, remainingMs }: GracePeriod): string {
  const end = formatIsoDate(Math.ceil((wallMs() + remainingMs) / 1_000) * 1_000)
  const limit = cause === 'flush' ? ' at the latest' : ''
  return `${CAUSES[cause]}. The grace period ends in ${Math.ceil(remainingMs / 1_000)} s${limit}, at ${end}`
}
