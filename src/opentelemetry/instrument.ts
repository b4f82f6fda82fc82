/** Switches metrics and spans on and off. */

import { registerTelemetry } from './lock-telemetry.js'
import { checkOptions, type InstrumentLocksOptions } from './options.js'

/**
 * Makes metrics and spans of all locks of this process, until the function that is returned is called. If it is called several times, each
 * provider still gets every lock only once.
 *
 * @throws LockOptionError an option is wrong, or the installed `@opentelemetry/api` is older than 1.3
 */
export function instrumentLocks(options: InstrumentLocksOptions = {}): () => void {
  return registerTelemetry(checkOptions(options)).leave
}
