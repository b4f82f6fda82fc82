/** What this process can find out about the current boot of the machine. Sandboxes and containers hide or replace any of it. */

import { readFileSync } from 'node:fs'
import { hrtimeMs, monotonicMs } from '../../util/time/native-timers.js'

export interface BootIdentity {
  /** Linux's boot id. Empty: unknown. */
  readonly id: string
  /** Equal in processes whose uptimes count from the same moment. Empty: unknown. */
  readonly uptimeOrigin: string
  /** Whether {@link hrtimeMs} counts from the start of this process, as in Bun and Deno. */
  readonly hasOwnOrigin: boolean
  /** Whether this process is known to have the same boot id and {@link hrtimeMs} as an unrestricted Node.js process on this machine. */
  readonly hasMachineClock: boolean
}

/** A monotonic clock that differs from `performance.now()` by less than this has the same origin. No machine boots as fast. */
const SAME_ORIGIN_MS = 500

export function readBootIdentity(): BootIdentity {
  const id = readProcFile('sys/kernel/random/boot_id')
  // A time namespace shifts the monotonic clock and the uptime, and keeps the boot id.
  const offsets = readProcFile('self/timens_offsets').replace(/\s+/g, ' ')
  const shift = /[1-9]/.test(offsets) ? ` ${offsets}` : ''
  const isKnown = process.platform !== 'linux' || (id !== '' && shift === '')
  const hasOwnOrigin = Math.abs(monotonicMs() - hrtimeMs()) < SAME_ORIGIN_MS
  return { id, uptimeOrigin: id && id + shift, hasOwnOrigin, hasMachineClock: isKnown && !hasOwnOrigin }
}

/** Empty: the file does not exist, or this process may not read it. */
function readProcFile(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'utf8').trim()
  } catch {
    return ''
  }
}
