/** Finds the provider that is meant. A program has a global one, which may be set or replaced while locks are measured. */

import { type MeterProvider, metrics, type TracerProvider, trace } from '@opentelemetry/api'
import type { InstrumentLocksOptions } from './options.js'

/** Detects the no-op and proxy providers that any copy of the API returns until an SDK is registered. */
export function isPlaceholderProvider(provider: object | undefined): boolean {
  return /^(Noop|Proxy)(Meter|Tracer)Provider$/.test(provider?.constructor?.name ?? '')
}

/** Detects the provider that `registerInstrumentations()` passes by default. */
export function isGlobalProvider(provider: MeterProvider | TracerProvider): boolean {
  return provider === metrics.getMeterProvider() || provider === trace.getTracerProvider() || isPlaceholderProvider(provider)
}

export function getMeterProvider({ meterProvider }: InstrumentLocksOptions): MeterProvider {
  return meterProvider ?? metrics.getMeterProvider()
}

/** Unwraps the global proxy provider, so that it is identical to its delegate when that is also passed explicitly. */
export function getTracerProvider({ tracerProvider = trace.getTracerProvider() }: InstrumentLocksOptions): TracerProvider {
  return (tracerProvider as { getDelegate?: () => TracerProvider }).getDelegate?.() ?? tracerProvider
}
