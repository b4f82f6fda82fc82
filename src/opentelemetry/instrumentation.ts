/** `instrumentLocks` as a class, for programs that have a list of instrumentations. */

import type { MeterProvider, TracerProvider } from '@opentelemetry/api'
import { INSTRUMENTATION_SCOPE, registerTelemetry, type TelemetryRegistration, VERSION } from './lock-telemetry.js'
import { checkOptions, type InstrumentLocksOptions } from './options.js'
import { isGlobalProvider } from './providers.js'

/**
 * Does the same as `instrumentLocks`, for `registerInstrumentations` and the `instrumentations` of a `NodeSDK`, which enable it.
 *
 * @throws LockOptionError an option is wrong, or the installed `@opentelemetry/api` is older than 1.3
 */
export class HalocksmithInstrumentation {
  /** The name of this instrumentation. */
  readonly instrumentationName = INSTRUMENTATION_SCOPE
  /** The version of halocksmith. */
  readonly instrumentationVersion = VERSION
  private options: InstrumentLocksOptions
  private asker: TelemetryRegistration | undefined

  constructor(options: InstrumentLocksOptions = {}) {
    this.options = checkOptions(options)
  }

  /** Begins to make metrics and spans. */
  enable(): void {
    this.asker ??= registerTelemetry(this.options)
  }

  /** Stops making metrics and spans. */
  disable(): void {
    this.asker?.leave()
    this.asker = undefined
  }

  /** Sends the metrics to this provider. The global one is ignored if another was given, because registrations pass it to all instrumentations. */
  setMeterProvider(meterProvider: MeterProvider): void {
    if (!isGlobalProvider(meterProvider)) this.change(checkOptions({ meterProvider }))
  }

  /** Sends the spans to this provider, as {@link setMeterProvider} does with metrics. */
  setTracerProvider(tracerProvider: TracerProvider): void {
    if (!isGlobalProvider(tracerProvider)) this.change(checkOptions({ tracerProvider }))
  }

  /** Changes the options that are given. */
  setConfig(options: InstrumentLocksOptions & { enabled?: boolean }): void {
    const { enabled: _, ...changed } = options
    this.change(checkOptions(changed))
  }

  /** The options, and whether it is enabled. */
  getConfig(): InstrumentLocksOptions & { enabled: boolean } {
    return { ...this.options, enabled: this.asker !== undefined }
  }

  private change(options: InstrumentLocksOptions): void {
    this.options = { ...this.options, ...options }
    this.asker?.change(this.options)
  }
}
