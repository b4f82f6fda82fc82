/**
 * Compatibility with processes of the first version of this store (commit 28a67e6) in the same directory.
 *
 * That version does not know the `clock` table. Its time is `machine.base_ms` plus `process.hrtime()`, and it reads the base once, when it
 * opens the store. If the boot id differs or that time is too early, it assumes a reboot: it deletes all sessions, and restarts the time
 * from the system clock or from `machine.reserved_ms`, whichever is later.
 */

import { hrtimeMs } from '../../util/time/native-timers.js'
import type { BootIdentity } from './boot-identity.js'

/** How far ahead of its time a process sets `machine.reserved_ms`. */
export const RESERVATION_MS = 10_000
/** How long after the end of its reservation a running process of the older version has made the next one. */
export const LEGACY_RESERVATION_GRACE_MS = 1_000

/** Begins the id of each process of a later version. The ids of the older version contain no dot. */
export const PROCESS_ID_PREFIX = '2.'

/**
 * The first two triggers turn the older version's `DELETE FROM sessions` into a no-op, because it would free the locks of living processes.
 * Only that statement deletes the empty session, which sorts first. The other rows are then protected until the statement after it,
 * `DELETE FROM machine`, restores the empty session. The third trigger tells later versions that an older process has arrived.
 */
export const LEGACY_SCHEMA = `
INSERT INTO machine SELECT '', 0, 0 WHERE NOT EXISTS (SELECT 1 FROM machine);
INSERT INTO sessions VALUES ('', '');
CREATE TRIGGER keep_sessions BEFORE DELETE ON sessions WHEN NOT EXISTS (SELECT 1 FROM sessions WHERE session = '')
BEGIN SELECT RAISE(IGNORE); END;
CREATE TRIGGER after_reset AFTER DELETE ON machine
BEGIN INSERT OR IGNORE INTO sessions VALUES ('', ''); END;
CREATE TRIGGER older_session AFTER INSERT ON sessions WHEN NEW.process NOT LIKE '${PROCESS_ID_PREFIX}%'
BEGIN UPDATE clock SET has_older = 1; END`

export interface MachineRow {
  readonly boot: string
  readonly base_ms: number
  readonly reserved_ms: number
}

export function isLegacyProcess(id: string): boolean {
  return !id.startsWith(PROCESS_ID_PREFIX)
}

/** What to add to {@link hrtimeMs} to get exactly the older version's time. Undefined: the row is for another monotonic clock. */
export function getExactLegacyOffsetMs({ boot, base_ms, reserved_ms }: MachineRow, identity: BootIdentity): number | undefined {
  const timeMs = base_ms + hrtimeMs()
  if (identity.hasOwnOrigin || base_ms === 0 || timeMs < reserved_ms - RESERVATION_MS) return undefined
  // Where the boot id does not prove that the clock is the same, a time within the reservation does.
  return (identity.hasMachineClock && boot === identity.id) || timeMs <= reserved_ms + LEGACY_RESERVATION_GRACE_MS ? base_ms : undefined
}

/**
 * The values of the `machine` row that give the older version this process's time. A process with another monotonic clock cannot compute
 * the base. It writes 0, so that the older version restarts the time, and reserves nothing, so that the restart does not skip ahead.
 *
 * @param isShared the reservation is needed in any case, because it shows another operating system that the directory is in use
 */
export function toMachineRowValues(nowMs: number, offsetMs: number, boot: BootIdentity, isShared: boolean): [string, number, number] {
  return [boot.id, boot.hasMachineClock ? offsetMs : 0, boot.hasMachineClock || isShared ? nowMs + RESERVATION_MS : nowMs]
}
