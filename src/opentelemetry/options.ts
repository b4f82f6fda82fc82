/** Checks the options of the instrumentation. */

import { type MeterProvider, metrics, type TracerProvider } from '@opentelemetry/api'
import { checkObject, readOption, rejectUnknownOptions } from '../checks.js'
import { LockOptionError } from '../index.js'

/** Options of `instrumentLocks` and of a `HalocksmithInstrumentation`. */
export interface InstrumentLocksOptions {
  /**
   * Returns what metrics and spans show for a lock's name, such as `invoice:*` for `invoice:42`; undefined: nothing. It should return few
   * different texts, because each makes its own time series. Default: names are not shown.
   */
  nameOf?: ((name: string) => string | undefined) | undefined
  /** Gets the metrics. Default: the global provider, even if it is set later. */
  meterProvider?: MeterProvider | undefined
  /** Gets the spans. Default: the global provider, even if it is set later. */
  tracerProvider?: TracerProvider | undefined
}

/** The options, each with the method that its value must have. Undefined: the value itself must be a function. */
const KNOWN: Record<keyof InstrumentLocksOptions, string | undefined> = {
  nameOf: undefined,
  meterProvider: 'getMeter',
  tracerProvider: 'getTracer',
}

/** Returns a checked copy of the options. @throws LockOptionError an option is wrong, or `@opentelemetry/api` is too old */
export function checkOptions(options: unknown): InstrumentLocksOptions {
  // The program may have installed any version of the API.
  if ((metrics as unknown) === undefined) {
    throw new LockOptionError('@opentelemetry/api', 'one without metrics', 'must be version 1.3 or later: npm install @opentelemetry/api@1')
  }
  return readOption('options', options, () => {
    checkObject('options', options)
    rejectUnknownOptions(options, new Set(Object.keys(KNOWN)), 'instrumentLocks')
    const checked = Object.entries(KNOWN).flatMap(([option, method]) => {
      const value = options[option]
      if (value === undefined) return []
      const called = method === undefined ? value : (value as Record<string, unknown> | null)?.[method]
      if (typeof called === 'function') return [[option, value]]
      throw new LockOptionError(option, value, method === undefined ? 'must be a function' : `must have a method ${method}()`)
    })
    return Object.fromEntries(checked)
  })
}
