/**
 * The `machine` row: the store's time as an offset from the machine's monotonic clock. Processes that have this clock get exactly the same
 * time from it, which the `clock` table can give them only within a few milliseconds.
 *
 * Each checkpoint renews the row, because processes of 3.5.3 also take their time from it. In a directory of the first SQLite store
 * (build 3 of 3.0.0), it is the only record of the time.
 */

import { hrtimeMs } from '../../../util/time/native-timers.js'
import type { BootIdentity } from './boot-identity.js'

/** How far ahead of its time a process sets {@link MachineRow.reserved_ms}. */
export const RESERVATION_MS = 10_000
/** A running process has renewed its reservation by this time after it expires. */
const RESERVATION_GRACE_MS = 1_000

export interface MachineRow {
  /** See {@link BootIdentity.id}. */
  readonly boot: string
  /** The store's time minus {@link hrtimeMs}, or 0 if the writer has a monotonic clock of its own. */
  readonly base_ms: number
  /** Until this time, the row shows another operating system that the directory is in use. */
  readonly reserved_ms: number
}

/** Returns the store's exact time minus {@link hrtimeMs}, or undefined if the row is for another monotonic clock. */
export function getExactOffsetMs({ boot, base_ms, reserved_ms }: MachineRow, identity: BootIdentity): number | undefined {
  const timeMs = base_ms + hrtimeMs()
  if (identity.hasOwnOrigin || base_ms === 0 || timeMs < reserved_ms - RESERVATION_MS) return undefined
  // Where the boot id does not prove that the clock is the same, a time within the reservation does.
  return (identity.hasMachineClock && boot === identity.id) || timeMs <= reserved_ms + RESERVATION_GRACE_MS ? base_ms : undefined
}

/** Returns the values of the row, in the order of its columns. @param offsetMs the store's time minus {@link hrtimeMs} */
export function toMachineRowValues(nowMs: number, offsetMs: number, boot: BootIdentity): [string, number, number] {
  return [boot.id, boot.hasMachineClock ? offsetMs : 0, nowMs + RESERVATION_MS]
}
