/** Prints the library's warnings. */

import { onLockEvent } from '../events.js'
import { say } from './terminal.js'

/** Warnings that are not printed, by their codes. `doctor` tells of evictions: the same warning at each start would soon be overlooked. */
const muted = new Set(['EVICTION'])

/** Returns the function that stops this. */
export function tellWarnings(): () => void {
  return onLockEvent('halocksmith:warning', ({ code, message }) => muted.has(code) || say(message))
}

/** Stops printing warnings with this code. */
export const mute = (code: string): unknown => muted.add(code)
