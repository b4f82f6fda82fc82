/** Finds the provider that is meant. A program has a global one, which may be set or replaced while locks are measured. */

import { type MeterProvider, metrics, type TracerProvider, trace } from '@opentelemetry/api'
import type { InstrumentLocksOptions } from './options.js'

/** Whether it is a stand-in of the API, of any copy, which is used until a real provider is set. */
export function isPlaceholderProvider(provider: object | undefined): boolean {
  return /^(Noop|Proxy)(Meter|Tracer)Provider$/.test(provider?.constructor?.name ?? '')
}

/** Whether `registerInstrumentations` passes this provider if it was given none. */
export function isGlobalProvider(provider: MeterProvider | TracerProvider): boolean {
  return provider === metrics.getMeterProvider() || provider === trace.getTracerProvider() || isPlaceholderProvider(provider)
}

export function getMeterProvider({ meterProvider }: InstrumentLocksOptions): MeterProvider {
  return meterProvider ?? metrics.getMeterProvider()
}

/** The global provider is a proxy of the real one. If the real one is given too, both must count as the same. */
export function getTracerProvider({ tracerProvider = trace.getTracerProvider() }: InstrumentLocksOptions): TracerProvider {
  return (tracerProvider as { getDelegate?: () => TracerProvider }).getDelegate?.() ?? tracerProvider
}
