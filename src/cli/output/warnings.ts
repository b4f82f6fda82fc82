/** Prints the library's warnings. */

import { onLockEvent } from '../../events.js'
import { printMessage } from './terminal.js'

/** Warnings that are not printed, by their codes. `doctor` tells of evictions: the same warning at each start would soon be overlooked. */
const muted = new Set(['EVICTION'])

/** Returns the function that stops this. */
export function printWarnings(): () => void {
  return onLockEvent('halocksmith:warning', ({ code, message }) => muted.has(code) || printMessage(message))
}

/** Stops printing warnings with this code. */
export const muteWarning = (code: string): unknown => muted.add(code)
