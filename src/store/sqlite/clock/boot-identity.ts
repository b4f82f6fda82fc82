/** Identifies the machine's current boot and clocks, for `shared-clock.ts`. Sandboxes and containers may hide or replace any part. */

import { hasBootId } from '../../../util/platform.js'
import { readProcFile } from '../../../util/process/proc-file.js'
import { hrtimeMs, monotonicMs } from '../../../util/time/native-timers.js'

export interface BootIdentity {
  /** The Linux boot id, or an empty string if unknown. */
  readonly id: string
  /** Equal in all processes whose uptimes have the same origin. An empty string if unknown. */
  readonly uptimeOrigin: string
  /** Whether {@link hrtimeMs} counts from the start of this process, as in Bun and Deno. */
  readonly hasOwnOrigin: boolean
  /** Whether this process is known to have the same boot id and {@link hrtimeMs} as an unrestricted Node.js process on this machine. */
  readonly hasMachineClock: boolean
}

/** If `hrtime` is this close to `performance.now()`, both count from the start of the process. No machine boots this fast. */
const SAME_ORIGIN_MS = 500

export function readBootIdentity(): BootIdentity {
  const id = readProcFile('sys/kernel/random/boot_id').trim()
  // A time namespace shifts the monotonic clock and the uptime, and keeps the boot id.
  const offsets = readProcFile('self/timens_offsets').trim().replace(/\s+/g, ' ')
  const shift = /[1-9]/.test(offsets) ? ` ${offsets}` : ''
  const isKnown = !hasBootId() || (id !== '' && shift === '')
  const hasOwnOrigin = Math.abs(monotonicMs() - hrtimeMs()) < SAME_ORIGIN_MS
  return { id, uptimeOrigin: id && id + shift, hasOwnOrigin, hasMachineClock: isKnown && !hasOwnOrigin }
}
