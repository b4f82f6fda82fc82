/** `halocksmith/opentelemetry`: metrics and spans for lock wait and hold times. No other entry point loads OpenTelemetry. */

export { HalocksmithInstrumentation, instrumentLocks } from './instrumentation.js'
export type { InstrumentLocksOptions } from './options.js'
