/**
 * `halocksmith/opentelemetry`: metrics and spans for the time that an application waits for and holds locks. No other entry point loads
 * OpenTelemetry.
 */

export { HalocksmithInstrumentation, instrumentLocks } from './instrumentation.js'
export type { InstrumentLocksOptions } from './options.js'
