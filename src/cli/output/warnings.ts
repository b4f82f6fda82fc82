/** Prints the library's warnings. */

import { onLockEvent } from '../../events.js'
import { printMessage } from './terminal.js'

/** Codes of warnings that are not printed. These two are left to `doctor`: users would learn to ignore a warning on every invocation. */
const muted = new Set(['EVICTION', 'NO_GRACE_PERIOD'])

/** Returns a function that unsubscribes. */
export function printWarnings(): () => void {
  return onLockEvent('halocksmith:warning', ({ code, message }) => muted.has(code) || printMessage(message))
}

export const muteWarning = (code: string): unknown => muted.add(code)

/** Without a terminal, cron would send mail for every long wait, and for every run behind a connection pooler. */
export function muteRoutineWarnings(): void {
  muted.add('WAITING').add('NO_WAKE_UP')
}
