/**
 * `halocksmith/opentelemetry`: metrics and spans that show how long a program waits for locks and holds them. Nothing else in the package
 * loads OpenTelemetry.
 */

export { instrumentLocks } from './instrument.js'
export { HalocksmithInstrumentation } from './instrumentation.js'
export type { InstrumentLocksOptions } from './options.js'
