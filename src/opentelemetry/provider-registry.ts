/** Makes sure that each provider gets metrics or spans only once, however many calls name it. */

import { type AttributeResolver, createAttributeResolver } from './attributes.js'
import type { InstrumentLocksOptions } from './options.js'
import { isPlaceholderProvider } from './providers.js'
import type { TelemetryRecorder } from './recorder.js'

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

  /**
   * Starts and stops recorders to match the registrations. If several use the same provider, the last `nameOf` wins.
   *
   * @returns whether a different `nameOf` was overridden
   */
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
    const recorder = this.createRecorder(
      provider,
      createAttributeResolver((name) => state.nameOf?.(name)),
      existing,
    )
    this.entries.set(provider, Object.assign(state, { recorder }))
  }
}
