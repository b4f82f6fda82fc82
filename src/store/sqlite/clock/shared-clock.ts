/**
 * The time of a SQLite store: milliseconds of elapsed real time, shared by all processes and never decreasing.
 *
 * No operating system clock is sufficient by itself. The monotonic clock has a different origin in each Bun or Deno process, and stops
 * during a suspend. The system clock can be set. The uptime is coarse, and resets on reboot. Each process therefore uses its own monotonic
 * clock plus an offset, and the `clock` table records how the store's time relates to the other two clocks. A process derives its offset
 * from that record when it opens the store, and again whenever its monotonic clock and the system clock diverge.
 *
 * Time is never used to decide whether a process is alive: see `liveness-files.ts`.
 */

import { hrtimeMs, uptimeMs, wallMs } from '../../../util/time/native-timers.js'
import { type ClockReading, readClocks } from '../../../util/time/suspend-aware-time.js'
import type { SqliteConnection, SqliteStatement } from '../driver.js'
import type { BootIdentity } from './boot-identity.js'
import { getExactOffsetMs, type MachineRow, RESERVATION_MS, toMachineRowValues } from './machine-row.js'

/** Clocks within this difference count as equal, since the system clock has whole milliseconds. Less than a lease's safety margin. */
const TOLERANCE_MS = 5
/** How often an open store records its time. Less than {@link RESERVATION_MS}, which thus bounds how far tokens get ahead of the record. */
const CHECKPOINT_MS = 9_000
/** A system clock that was this far behind had never been set, so its recorded offset is useless after a reboot. */
const UNSET_CLOCK_MS = 365 * 86_400_000

const getSchemaSql = (schema: string): string => `
CREATE TABLE ${schema}.clock (
  time_ms REAL NOT NULL, checkpoint_ms REAL NOT NULL, min_token_ms REAL NOT NULL, wall_offset_ms REAL NOT NULL,
  uptime_offset_ms REAL, uptime_resolution_ms REAL NOT NULL, uptime_origin TEXT NOT NULL, has_older INTEGER NOT NULL);
INSERT INTO clock VALUES (0, 0, 0, 0, NULL, 0, '', 1);
INSERT INTO machine SELECT '', 0, 0 WHERE NOT EXISTS (SELECT 1 FROM machine)`

interface UptimeRecord {
  /** The store's time minus the uptime, or null if the uptime could not be read. */
  readonly uptime_offset_ms: number | null
  readonly uptime_resolution_ms: number
  /** See {@link BootIdentity.uptimeOrigin}. */
  readonly uptime_origin: string
}

interface ClockRow extends MachineRow, UptimeRecord {
  /** A lower bound for the store's time. */
  time_ms: number
  /** When the offsets were recorded. */
  readonly checkpoint_ms: number
  /** See {@link SharedClock.minTokenMs}. */
  readonly min_token_ms: number
  /** The store's time minus the system clock. */
  readonly wall_offset_ms: number
  /** 1 if build 3 of 3.0.0, which wrote only the `machine` row, may have used the store since the last checkpoint. */
  readonly has_older: number
}

export interface SharedClockContext {
  readonly boot: BootIdentity
  /** Whether any live process has the store open. */
  readonly isAnyAlive: () => boolean
}

export class SharedClock {
  /**
   * New fencing tokens must be later than this time. It is ahead of {@link now} when the store's time had to be estimated, because tokens
   * may have been issued up to the end of the last reservation.
   */
  minTokenMs = 0
  /** The store's time minus {@link hrtimeMs}. */
  private offsetMs = Number.NEGATIVE_INFINITY
  /** The store's time minus the system clock, as last read from the `clock` table. */
  private wallOffsetMs = 0
  private checkpointMs = 0
  /** The last uptime record written by this process. Unlike another process's record, it is certain to use this process's origin. */
  private uptime: UptimeRecord | undefined
  /** The stored row, as of the last read or write. */
  private cachedRow: ClockRow | undefined
  /** The last time of {@link record}, until {@link flush} writes it. */
  private unwrittenMs: number | undefined
  private readonly sql: Readonly<Record<'read' | 'record' | 'checkpoint' | 'machine', SqliteStatement>>

  /** Must be called in a write transaction, before this process locks its liveness file. */
  constructor(
    db: SqliteConnection,
    private readonly context: SharedClockContext,
  ) {
    if (db.prepare(`SELECT 1 FROM ${db.schema}.sqlite_schema WHERE name = 'clock'`).get() === undefined) db.exec(getSchemaSql(db.schema))
    this.sql = {
      read: db.prepare('SELECT * FROM clock, machine'),
      record: db.prepare('UPDATE clock SET time_ms = max(time_ms, ?)'),
      checkpoint: db.prepare(`UPDATE clock SET time_ms = ?, checkpoint_ms = ?, min_token_ms = ?, wall_offset_ms = ?,
        uptime_offset_ms = ?, uptime_resolution_ms = ?, uptime_origin = ?, has_older = 0`),
      machine: db.prepare('UPDATE machine SET boot = ?, base_ms = ?, reserved_ms = ?'),
    }
    this.synchronize(this.read())
  }

  /** Returns the store's time. Must be called in a write transaction. */
  now(): number {
    const row = this.read()
    const nowMs = this.catchUp(row)
    this.wallOffsetMs = row.wall_offset_ms
    this.checkpointMs = row.checkpoint_ms
    return needsCheckpoint(row, nowMs) ? this.synchronize(row) : nowMs
  }

  /** Whether the last checkpoint that this process saw is still valid. Does not access the database. */
  get isCurrent(): boolean {
    return !needsCheckpoint({ checkpoint_ms: this.checkpointMs, wall_offset_ms: this.wallOffsetMs }, hrtimeMs() + this.offsetMs)
  }

  /** Whether the system clock has jumped ahead since the last call of {@link now}, so that {@link toLocalMs} may be wrong. */
  get hasClockJumped(): boolean {
    return wallMs() + this.wallOffsetMs - hrtimeMs() - this.offsetMs > TOLERANCE_MS
  }

  /** Ensures that no process reads an earlier time from now on. Call it when deleting a lock's state and thus its last fencing token. */
  record(nowMs: number): void {
    this.unwrittenMs = nowMs
    if (this.cachedRow !== undefined) this.cachedRow.time_ms = Math.max(this.cachedRow.time_ms, nowMs)
  }

  /** Writes the last time of {@link record}. Must be called before each commit. */
  flush(): void {
    if (this.unwrittenMs !== undefined) this.sql.record.run(this.unwrittenMs)
    this.unwrittenMs = undefined
  }

  /** Must be called when another connection has written to the database, and after a rollback. */
  clearCache(): void {
    this.cachedRow = undefined
  }

  /** Converts a store time to an {@link hrtimeMs} time. */
  toLocalMs(timeMs: number): number {
    return timeMs - this.offsetMs
  }

  private read(): ClockRow {
    this.cachedRow ??= this.sql.read.get() as ClockRow
    return this.cachedRow
  }

  /** Advances this process's time to the latest time that other processes have recorded, and returns it. */
  private catchUp(row: ClockRow): number {
    this.minTokenMs = Math.max(this.minTokenMs, row.min_token_ms)
    const localMs = hrtimeMs()
    this.offsetMs = Math.max(this.offsetMs, row.time_ms - localMs, row.reserved_ms - RESERVATION_MS - localMs)
    return Math.max(localMs + this.offsetMs, row.time_ms)
  }

  /** Derives this process's offset from the recorded ones, and writes a checkpoint. Returns the store's time. */
  private synchronize(row: ClockRow): number {
    const { boot } = this.context
    const clocks = readClocks({ monotonicMs: hrtimeMs, wallMs, uptimeMs })
    this.offsetMs = Math.max(this.offsetMs, this.deriveOffsetMs(row, clocks))
    const nowMs = this.catchUp(row)
    // Round down, and keep the recorded offset while it is accurate. The rounding errors of many processes would otherwise accumulate.
    const measuredMs = this.offsetMs - clocks.wallOffsetMs - 1
    this.wallOffsetMs = Math.abs(measuredMs - row.wall_offset_ms) < TOLERANCE_MS - 1 ? row.wall_offset_ms : measuredMs
    const uptimeOffsetMs = Number.isNaN(clocks.uptimeOffsetMs) ? null : this.offsetMs - clocks.uptimeOffsetMs
    this.uptime = { uptime_offset_ms: uptimeOffsetMs, uptime_resolution_ms: clocks.resolutionMs, uptime_origin: boot.uptimeOrigin }
    this.checkpointMs = nowMs
    this.clearCache()
    this.sql.checkpoint.run(nowMs, nowMs, this.minTokenMs, this.wallOffsetMs, ...Object.values(this.uptime))
    this.sql.machine.run(...toMachineRowValues(nowMs, this.offsetMs, boot))
    return nowMs
  }

  private deriveOffsetMs(row: ClockRow, clocks: ClockReading): number {
    const { boot, isAnyAlive } = this.context
    const isOpening = this.uptime === undefined
    const exactOffsetMs = getExactOffsetMs(row, boot)
    const followsBuild3 = isOpening && row.has_older === 1
    if (followsBuild3 && exactOffsetMs !== undefined) return exactOffsetMs

    const { timeMs, errorMs } = estimateTime({ ...row, ...this.uptime }, clocks, boot.uptimeOrigin, () => !isOpening || isAnyAlive())
    if (isOpening && errorMs > 0) this.minTokenMs = row.checkpoint_ms + RESERVATION_MS
    // Build 3 recorded no time when it deleted a state. Without its exact time, only its reservation bounds its tokens.
    if (followsBuild3) this.minTokenMs = Math.max(this.minTokenMs, row.reserved_ms)
    const offsetMs = timeMs - clocks.monotonicMs
    // Processes that have the same monotonic clock get exactly the same time.
    if (exactOffsetMs !== undefined && Math.abs(exactOffsetMs - offsetMs) <= Math.max(TOLERANCE_MS, errorMs)) return exactOffsetMs
    // A running process already has a precise time, and skips only what has certainly passed.
    return isOpening ? offsetMs : offsetMs - errorMs
  }
}

function needsCheckpoint(row: Pick<ClockRow, 'checkpoint_ms' | 'wall_offset_ms'>, nowMs: number): boolean {
  return nowMs > row.checkpoint_ms + CHECKPOINT_MS || Math.abs(nowMs - wallMs() - row.wall_offset_ms) > TOLERANCE_MS
}

/**
 * Estimates the store's time from the system clock and the uptime. They agree unless the system clock was set, the machine was rebooted,
 * or the uptime has another origin here.
 *
 * @param isInUse whether a process has had the store open since the checkpoint, which rules out a reboot
 * @returns `errorMs` is 0 if the two agree, and otherwise the precision of the uptime
 */
function estimateTime(
  row: ClockRow,
  clocks: ClockReading,
  uptimeOrigin: string,
  isInUse: () => boolean,
): { timeMs: number; errorMs: number } {
  const errorMs = row.uptime_resolution_ms + clocks.resolutionMs
  const byUptimeMs = clocks.monotonicMs + clocks.uptimeOffsetMs + (row.uptime_offset_ms ?? Number.NaN)
  const dateMs = clocks.monotonicMs + clocks.wallOffsetMs
  const byWallMs = dateMs + row.wall_offset_ms
  if (Math.abs(byWallMs - byUptimeMs) <= errorMs) return { timeMs: byWallMs, errorMs: 0 }

  const isSameBoot = uptimeOrigin !== '' && row.uptime_origin !== '' ? uptimeOrigin === row.uptime_origin : isInUse()
  const wallEstimateMs = !isSameBoot && row.wall_offset_ms > UNSET_CLOCK_MS ? dateMs : byWallMs
  // Discard estimates that are earlier than a time the store has already reached.
  const candidatesMs = [wallEstimateMs, byUptimeMs].filter((timeMs) => timeMs >= row.time_ms - errorMs)
  // Within one boot, the earlier estimate never expires a lease too soon. Only the system clock shows how long the machine was off.
  const timeMs = isSameBoot && candidatesMs.length > 0 ? Math.min(...candidatesMs) : candidatesMs[0]
  return { timeMs: timeMs ?? row.time_ms, errorMs }
}
