/** Validates the options of the OpenTelemetry instrumentation. */

import { type MeterProvider, metrics, type TracerProvider } from '@opentelemetry/api'
import { LockOptionError } from '../api.js'
import { checkObject, readOption, rejectUnknownOptions } from '../checks.js'

/** Options for `instrumentLocks()` and `HalocksmithInstrumentation`. */
export interface InstrumentLocksOptions {
  /**
   * Maps the name of a lock or a rate limiter to the `halocksmith.lock.name` attribute, such as `invoice:42` to `invoice:*`, or to
   * `undefined` to omit it. Keep the number of distinct values small, because each is a separate time series. By default, names are not
   * recorded.
   */
  nameOf?: ((name: string) => string | undefined) | undefined
  /** Receives the metrics. Defaults to the global provider, even if that is registered later. */
  meterProvider?: MeterProvider | undefined
  /** Receives the spans. Defaults to the global provider, even if that is registered later. */
  tracerProvider?: TracerProvider | undefined
}

/** The method that each option's value must have, or `undefined` if the value itself must be a function. */
const REQUIRED_METHODS: Record<keyof InstrumentLocksOptions, string | undefined> = {
  nameOf: undefined,
  meterProvider: 'getMeter',
  tracerProvider: 'getTracer',
}

/** Returns a validated copy of the options. @throws {LockOptionError} if an option is invalid, or `@opentelemetry/api` is too old */
export function checkOptions(options: unknown): InstrumentLocksOptions {
  // The API is a peer dependency, so any version may be installed.
  if ((metrics as unknown) === undefined) {
    throw new LockOptionError('@opentelemetry/api', 'an older version', 'must be version 1.3 or later: npm install @opentelemetry/api@1')
  }
  return readOption('options', options, () => {
    checkObject('options', options)
    rejectUnknownOptions(options, new Set(Object.keys(REQUIRED_METHODS)), 'instrumentLocks()')
    const checked = Object.entries(REQUIRED_METHODS).flatMap(([option, method]) => {
      const value = options[option]
      if (value === undefined) return []
      const fn = method === undefined ? value : (value as Record<string, unknown> | null)?.[method]
      if (typeof fn === 'function') return [[option, value]]
      throw new LockOptionError(option, value, method === undefined ? 'must be a function' : `must have a method ${method}()`)
    })
    return Object.fromEntries(checked)
  })
}
