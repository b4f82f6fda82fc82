/**
 * The rules of the grace record, which every server keeps beside its locks. It names the server that has last used it, so a replica, a
 * snapshot or a dump that contains it shows where it came from. A server that lacks it is recognized by the processes that remember another.
 *
 * Times are milliseconds on the server's clock. The record is stored as JSON, so the names of its members must not change.
 */

import { getCheckIntervalMs, type LossCause, type LossCheck, type Pause } from './loss-monitor.js'

/** A restored backup differs from a new table only by its record, so the record must outlast the backup. */
export const RECORD_TTL_MS = 400 * 86_400_000

export interface Loss {
  readonly cause: LossCause
  /** See {@link Pause.minReplicas}. */
  readonly minReplicas?: number | undefined
}

export interface GraceRecord<Server> {
  readonly server: Server
  /** The first use of this server with this data. Every lost lease began before it. */
  readonly sinceMs: number
  /** The last use. It never decreases. */
  readonly usedMs: number
  /** How the data came to this server. Absent if the server had no record. */
  readonly origin?: { readonly usedMs: number; readonly loss?: Loss | undefined } | undefined
  readonly pause?: (Loss & { readonly fromMs: number; readonly untilMs: number; readonly earlierMs?: number | undefined }) | undefined
}

/** What a store knows about its kind of server. */
export interface ServerRules<Server> {
  /** Otherwise, {@link isRefreshDue} decides. */
  readonly isRefreshedByEachCheck?: boolean
  /** Whether the server has been running ever since it used the record. */
  isSameRun(record: GraceRecord<Server>, server: Server): boolean
  /** Returns what may have been lost on the way from the record's server to this one, which has found the record. */
  findLoss(record: GraceRecord<Server>, server: Server): Loss | undefined
  /** Whether the server can lose the record while it seems to keep running. Otherwise, it was deleted on purpose. */
  canLoseRecord?(server: Server): boolean
}

/** Returns the record as it must be stored now, apart from its last use. That is `stored` itself if nothing has happened. */
export function reviseRecord<Server>(
  stored: GraceRecord<Server> | undefined,
  server: Server,
  nowMs: number,
  { graceMs, remembered, refusedMs }: LossCheck,
  rules: ServerRules<Server>,
): GraceRecord<Server> {
  const known = remembered as GraceRecord<Server> | undefined
  let record = stored === undefined ? { server, sinceMs: nowMs, usedMs: nowMs } : adopt(stored, server, nowMs, graceMs, known, rules)

  const loss = known && findLossSince(known, record, graceMs, rules)
  if (loss !== undefined) {
    const fromMs = Math.min(record.sinceMs, nowMs)
    record = extendPause(record, loss, fromMs, fromMs + graceMs - refusedMs, nowMs)
  }

  // If the clock was set back, the pause would last longer by as much.
  const { pause } = record
  const isInFuture = pause !== undefined && pause.fromMs - nowMs > graceMs
  return isInFuture ? { ...record, pause: { ...pause, fromMs: nowMs, untilMs: nowMs + pause.untilMs - pause.fromMs } } : record
}

/** Returns the running pause of a record, if there is one. */
export function getPause({ pause }: GraceRecord<unknown>, nowMs: number): Pause | undefined {
  if (pause === undefined || pause.untilMs <= nowMs) return undefined
  const { cause, minReplicas, earlierMs, fromMs, untilMs } = pause
  return { cause, minReplicas, earlierMs, elapsedMs: nowMs - fromMs, remainingMs: untilMs - nowMs }
}

/**
 * Whether a database's record has to show that it is still in use. A process leaves that to another which has done it since `seenUsedMs`.
 * In a fleet, only one therefore writes the record, and a slow one does not compete for it.
 */
export function isRefreshDue({ usedMs }: GraceRecord<unknown>, seenUsedMs: number, nowMs: number, graceMs: number): boolean {
  const intervalCount = usedMs > seenUsedMs ? 1.5 : 0.5
  return nowMs - usedMs > intervalCount * getCheckIntervalMs(graceMs)
}

/** Makes the record that of this server, if it has come from another or from a backup. */
function adopt<Server>(
  stored: GraceRecord<Server>,
  server: Server,
  nowMs: number,
  graceMs: number,
  known: GraceRecord<Server> | undefined,
  rules: ServerRules<Server>,
): GraceRecord<Server> {
  // A record that was created anew after the clock was set back can look the same. It may equally be the predecessor of the known one.
  const isRolledBack = known !== undefined && stored.sinceMs <= known.sinceMs && stored.usedMs < known.usedMs
  const isSameRun = rules.isSameRun(stored, server)
  const loss = rules.findLoss(stored, server) ?? (isRolledBack && isSameRun ? { cause: 'restore' } : undefined)
  if (isSameRun && loss === undefined) return stored

  const usedMs = Math.max(stored.usedMs, nowMs)
  const record = { server, sinceMs: nowMs, usedMs, origin: { usedMs: stored.usedMs, loss }, pause: stored.pause }
  const mustPause = loss !== undefined && mayHaveHolders(nowMs - stored.usedMs, graceMs, rules)
  return mustPause ? extendPause(record, loss, nowMs, nowMs + graceMs, nowMs) : record
}

/** A lease can begin one interval after the last check, and a database's check may have found the refresh not yet due. */
function mayHaveHolders<Server>(unusedMs: number, graceMs: number, rules: ServerRules<Server>): boolean {
  return unusedMs < graceMs + (rules.isRefreshedByEachCheck === true ? 1.5 : 2.5) * getCheckIntervalMs(graceMs)
}

/** Returns what may have been lost since a process saw the record `known`. The stored one may be too old to tell, or be missing. */
function findLossSince<Server>(
  known: GraceRecord<Server>,
  record: GraceRecord<Server>,
  graceMs: number,
  rules: ServerRules<Server>,
): Loss | undefined {
  const { sinceMs, server, origin } = record
  if (sinceMs === known.sinceMs) return undefined

  if (origin === undefined) {
    const wasDeleted = rules.isSameRun(known, server) && rules.canLoseRecord?.(known.server) !== true
    return wasDeleted ? undefined : { cause: 'restart' }
  }
  const missingMs = known.usedMs - origin.usedMs
  // The process knows no more than the record, so a long idle one does not begin a pause.
  if (missingMs <= 0) return mayHaveHolders(sinceMs - origin.usedMs, graceMs, rules) ? origin.loss : undefined

  // A server that should have every write, such as a synchronous standby, may still be the wrong one.
  if (origin.loss === undefined) return { cause: 'restore' }
  // No replica has to acknowledge the record itself, so one that has every lock may lack its last update.
  return missingMs > 1.5 * getCheckIntervalMs(graceMs) ? { cause: origin.loss.cause } : origin.loss
}

/** A pause never gets shorter. */
function extendPause<Server>(record: GraceRecord<Server>, loss: Loss, fromMs: number, untilMs: number, nowMs: number): GraceRecord<Server> {
  const { pause } = record
  if (untilMs <= nowMs) return record
  if (pause !== undefined && untilMs <= pause.untilMs) {
    const cancelsExemption = pause.minReplicas !== undefined && loss.minReplicas === undefined
    return cancelsExemption ? { ...record, pause: { ...pause, minReplicas: undefined } } : record
  }

  const { cause, minReplicas } = loss
  if (pause === undefined || pause.untilMs <= nowMs) return { ...record, pause: { cause, minReplicas, fromMs, untilMs } }

  // Replicas that cover this loss say nothing about an earlier one.
  const keepsExemption = pause.fromMs === fromMs && pause.minReplicas !== undefined
  const earlierMs = Math.max(0, fromMs - pause.fromMs) + (pause.earlierMs ?? 0)
  return { ...record, pause: { cause, minReplicas: keepsExemption ? minReplicas : undefined, fromMs, untilMs, earlierMs } }
}
