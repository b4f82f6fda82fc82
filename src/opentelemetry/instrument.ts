/** Switches metrics and spans on and off. */

import { registerTelemetry } from './lock-telemetry.js'
import { checkOptions, type InstrumentLocksOptions } from './options.js'

/**
 * Records OpenTelemetry metrics and spans for all locks in this process, until the returned function is called. Each provider receives
 * every lock once, even if `instrumentLocks()` is called several times.
 *
 * @throws {LockOptionError} if an option is invalid, or the installed `@opentelemetry/api` is older than 1.3
 * @example
 * const stop = instrumentLocks({ nameOf: (name) => name.split(':')[0] })
 */
export function instrumentLocks(options: InstrumentLocksOptions = {}): () => void {
  return registerTelemetry(checkOptions(options)).leave
}
