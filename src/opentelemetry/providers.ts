/** Resolves OpenTelemetry providers and tracks their recorders. The global providers may be registered or replaced at any time. */

import { type MeterProvider, metrics, type TracerProvider, trace } from '@opentelemetry/api'
import type { InstrumentLocksOptions } from './options.js'
import { type AttributeResolver, createAttributeResolver, type TelemetryRecorder } from './recorder.js'

/** Detects the no-op and proxy providers that any copy of the API returns until an SDK is registered. */
function isPlaceholderProvider(provider: object | undefined): boolean {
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

type NameOf = InstrumentLocksOptions['nameOf']

interface ProviderEntry<Recorder> {
  nameOf: NameOf
  readonly recorder: Recorder
}

/** Keeps exactly one recorder for each provider, however many registrations use that provider. */
export class ProviderRegistry<Provider extends object, Recorder extends TelemetryRecorder> {
  private readonly entries = new Map<Provider, ProviderEntry<Recorder>>()

  constructor(
    private readonly getProvider: (options: InstrumentLocksOptions) => Provider,
    /** @param existing another provider's recorder, from which the new recorder copies the current holders or waiters */
    private readonly createRecorder: (provider: Provider, getAttributes: AttributeResolver, existing: Recorder | undefined) => Recorder,
  ) {}

  /** Returns the recorders of all providers, oldest first. */
  getRecorders(): Recorder[] {
    return Array.from(this.entries.values(), ({ recorder }) => recorder)
  }

  /** Starts and stops recorders to match the registrations. The last `nameOf` for a provider wins. Returns whether one was overridden. */
  reconcile(registrations: Iterable<InstrumentLocksOptions>): boolean {
    const wanted = new Map<Provider, NameOf>()
    let isOverridden = false
    for (const options of registrations) {
      const provider = this.getProvider(options)
      const previous = wanted.get(provider)
      // Compare the source text, because a hot reload creates a new function from the same code.
      const differs = previous !== undefined && options.nameOf !== undefined && String(previous) !== String(options.nameOf)
      isOverridden ||= differs && !isPlaceholderProvider(provider)
      wanted.set(provider, options.nameOf ?? previous)
    }
    const [existing] = this.getRecorders()
    for (const [provider, nameOf] of wanted) this.upsert(provider, nameOf, existing)
    for (const [provider, { recorder }] of this.entries) {
      if (wanted.has(provider)) continue
      this.entries.delete(provider)
      recorder.stop()
    }
    return isOverridden
  }

  private upsert(provider: Provider, nameOf: NameOf, existing: Recorder | undefined): void {
    const entry = this.entries.get(provider)
    if (entry !== undefined) {
      entry.nameOf = nameOf
      return
    }
    const state = { nameOf }
    const getAttributes = createAttributeResolver((name) => state.nameOf?.(name))
    const recorder = this.createRecorder(provider, getAttributes, existing)
    this.entries.set(provider, Object.assign(state, { recorder }))
  }
}
