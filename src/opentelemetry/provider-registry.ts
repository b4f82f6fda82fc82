/** Makes sure that each provider gets metrics or spans only once, however many calls name it. */

import { type AttributeResolver, createAttributeResolver } from './attributes.js'
import type { InstrumentLocksOptions } from './options.js'
import { isPlaceholderProvider } from './providers.js'
import type { TelemetryRecorder } from './recorder.js'

type NameOf = InstrumentLocksOptions['nameOf']

interface ProviderEntry<P> {
  nameOf: NameOf
  readonly recorder: P
}

export class ProviderRegistry<Provider extends object, P extends TelemetryRecorder> {
  private readonly outputs = new Map<Provider, ProviderEntry<P>>()

  constructor(
    private readonly providerOf: (options: InstrumentLocksOptions) => Provider,
    /** @param before the part of another provider, which knows the locks that are held already */
    private readonly begin: (provider: Provider, attributesOf: AttributeResolver, before: P | undefined) => P,
  ) {}

  /** The parts of all providers, in the order of their beginning. */
  getRecorders(): P[] {
    return Array.from(this.outputs.values(), ({ recorder: part }) => part)
  }

  /**
   * Starts and stops parts, so that they fit all these options. If several name the same provider, the last `nameOf` counts.
   *
   * @returns whether another `nameOf` has no effect
   */
  reconcile(all: Iterable<InstrumentLocksOptions>): boolean {
    const wanted = new Map<Provider, NameOf>()
    let isIgnored = false
    for (const options of all) {
      const provider = this.providerOf(options)
      const earlier = wanted.get(provider)
      // Compared by text, because a hot reload makes a new function of the same code.
      const isOther = earlier !== undefined && options.nameOf !== undefined && String(earlier) !== String(options.nameOf)
      isIgnored ||= isOther && !isPlaceholderProvider(provider)
      wanted.set(provider, options.nameOf ?? earlier)
    }
    const [before] = this.getRecorders()
    for (const [provider, nameOf] of wanted) this.give(provider, nameOf, before)
    for (const [provider, { recorder: part }] of this.outputs) {
      if (wanted.has(provider)) continue
      this.outputs.delete(provider)
      part.stop()
    }
    return isIgnored
  }

  private give(provider: Provider, nameOf: NameOf, before: P | undefined): void {
    const known = this.outputs.get(provider)
    if (known !== undefined) {
      known.nameOf = nameOf
      return
    }
    const shown = { nameOf }
    const part = this.begin(
      provider,
      createAttributeResolver((name) => shown.nameOf?.(name)),
      before,
    )
    this.outputs.set(provider, Object.assign(shown, { recorder: part }))
  }
}
