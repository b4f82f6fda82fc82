/**
 * Lets processes of the first SQLite store (build 3 of 3.0.0, the "legacy version") share a directory with newer ones.
 *
 * That version does not know the `clock` table. Its time is `machine.base_ms` plus `process.hrtime()`, and it reads the base once, when it
 * opens the store. If the boot id differs or that time is too early, it assumes a reboot: it deletes all sessions, and restarts the time
 * from the system clock or from `machine.reserved_ms`, whichever is later.
 */

import { hrtimeMs } from '../../../util/time/native-timers.js'
import type { BootIdentity } from './boot-identity.js'

/** How far ahead of its time a process sets `machine.reserved_ms`. */
export const RESERVATION_MS = 10_000
/** A running legacy process renews its reservation within this time after it expires. */
export const LEGACY_RESERVATION_GRACE_MS = 1_000

/** The prefix of the process ids of newer versions. Legacy process ids contain no dot. */
export const PROCESS_ID_PREFIX = '2.'

/**
 * The first two triggers turn the legacy version's `DELETE FROM sessions` into a no-op, because it would release live processes' locks.
 * Only that statement deletes the empty session, which sorts first. The other rows are then protected until the next statement,
 * `DELETE FROM machine`, restores the empty session. The third trigger signals to newer versions that a legacy process has registered.
 */
export const getLegacySchemaSql = (schema: string): string => `
INSERT INTO machine SELECT '', 0, 0 WHERE NOT EXISTS (SELECT 1 FROM machine);
INSERT INTO sessions VALUES ('', '');
CREATE TRIGGER ${schema}.keep_sessions BEFORE DELETE ON sessions WHEN NOT EXISTS (SELECT 1 FROM sessions WHERE session = '')
BEGIN SELECT RAISE(IGNORE); END;
CREATE TRIGGER ${schema}.after_reset AFTER DELETE ON machine
BEGIN INSERT OR IGNORE INTO sessions VALUES ('', ''); END;
CREATE TRIGGER ${schema}.older_session AFTER INSERT ON sessions WHEN NEW.process NOT LIKE '${PROCESS_ID_PREFIX}%'
BEGIN UPDATE clock SET has_older = 1; END`

export interface MachineRow {
  readonly boot: string
  readonly base_ms: number
  readonly reserved_ms: number
}

export function isLegacyProcess(id: string): boolean {
  return !id.startsWith(PROCESS_ID_PREFIX)
}

/** Returns the offset from {@link hrtimeMs} to the legacy version's exact time, or undefined if the row is for another monotonic clock. */
export function getExactLegacyOffsetMs({ boot, base_ms, reserved_ms }: MachineRow, identity: BootIdentity): number | undefined {
  const timeMs = base_ms + hrtimeMs()
  if (identity.hasOwnOrigin || base_ms === 0 || timeMs < reserved_ms - RESERVATION_MS) return undefined
  // Where the boot id does not prove that the clock is the same, a time within the reservation does.
  return (identity.hasMachineClock && boot === identity.id) || timeMs <= reserved_ms + LEGACY_RESERVATION_GRACE_MS ? base_ms : undefined
}

/**
 * Returns the values of the `machine` row that give the legacy version this process's time. A process with another monotonic clock cannot
 * compute the base. It writes 0, so that the legacy version restarts the time, and reserves nothing, so that the restart skips no time.
 *
 * @param isShared always write a reservation, because it shows another operating system that the directory is in use
 */
export function toMachineRowValues(nowMs: number, offsetMs: number, boot: BootIdentity, isShared: boolean): [string, number, number] {
  return [boot.id, boot.hasMachineClock ? offsetMs : 0, boot.hasMachineClock || isShared ? nowMs + RESERVATION_MS : nowMs]
}
