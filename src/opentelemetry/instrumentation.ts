/** The two ways to enable metrics and spans: a function, and a class for OpenTelemetry's list of instrumentations. */

import type { MeterProvider, TracerProvider } from '@opentelemetry/api'
import { VERSION } from '../version.generated.js'
import { INSTRUMENTATION_SCOPE, registerTelemetry, type TelemetryRegistration } from './lock-telemetry.js'
import { checkOptions, type InstrumentLocksOptions } from './options.js'
import { isGlobalProvider } from './providers.js'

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

/**
 * Records OpenTelemetry metrics and spans for all locks in this process, like `instrumentLocks()`. Add it to the `instrumentations` of
 * `NodeSDK` or `registerInstrumentations()`, which enable it.
 *
 * @throws {LockOptionError} if an option is invalid, or the installed `@opentelemetry/api` is older than 1.3
 */
export class HalocksmithInstrumentation {
  /** The name of this instrumentation. */
  readonly instrumentationName = INSTRUMENTATION_SCOPE
  /** The version of halocksmith. */
  readonly instrumentationVersion = VERSION
  private options: InstrumentLocksOptions
  private registration: TelemetryRegistration | undefined

  constructor(options: InstrumentLocksOptions = {}) {
    this.options = checkOptions(options)
  }

  /** Starts recording metrics and spans. */
  enable(): void {
    this.registration ??= registerTelemetry(this.options)
  }

  /** Stops recording metrics and spans. */
  disable(): void {
    this.registration?.leave()
    this.registration = undefined
  }

  /** Sends metrics to this provider. Ignores the global provider, which the SDK passes to every instrumentation by default. */
  setMeterProvider(meterProvider: MeterProvider): void {
    if (!isGlobalProvider(meterProvider)) this.update(checkOptions({ meterProvider }))
  }

  /** Sends spans to this provider. Ignores the global provider, which the SDK passes to every instrumentation by default. */
  setTracerProvider(tracerProvider: TracerProvider): void {
    if (!isGlobalProvider(tracerProvider)) this.update(checkOptions({ tracerProvider }))
  }

  /** Updates the given options, and keeps the others. */
  setConfig(options: InstrumentLocksOptions & { enabled?: boolean }): void {
    const { enabled: _, ...changed } = options
    this.update(checkOptions(changed))
  }

  /** Returns the options, and whether the instrumentation is enabled. */
  getConfig(): InstrumentLocksOptions & { enabled: boolean } {
    return { ...this.options, enabled: this.registration !== undefined }
  }

  private update(options: InstrumentLocksOptions): void {
    this.options = { ...this.options, ...options }
    this.registration?.change(this.options)
  }
}
