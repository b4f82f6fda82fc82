/**
 * Subscribes to lock events and dispatches them to the recorders of each OpenTelemetry provider. One instance is shared by all
 * registrations and all installed copies of the package, because a second instance would count every lock twice.
 */

import { type LockEventName, type LockEvents, onLockEvent } from '../api.js'
import { VERSION } from '../version.generated.js'
import { HoldTracker } from './hold-tracker.js'
import { createHoldRecorder, createRateLimitRecorder, createWaitRecorder, type HoldRecorder, type WaitRecorder } from './metrics.js'
import type { InstrumentLocksOptions } from './options.js'
import { getMeterProvider, getTracerProvider, ProviderRegistry } from './providers.js'
import type { TelemetryRecorder } from './recorder.js'
import { createSpanRecorder } from './spans.js'

export const INSTRUMENTATION_SCOPE = 'halocksmith'

/** All events that a {@link TelemetryRecorder} can handle. */
const EVENTS: readonly LockEventName[] = [
  ...(['halocksmith:waiting', 'halocksmith:granted', 'halocksmith:ungranted', 'halocksmith:released'] as const),
  ...(['halocksmith:renewed', 'halocksmith:unknown', 'halocksmith:lost', 'halocksmith:dropped'] as const),
  'halocksmith:rate-limit',
]

/** The events that end a grant. */
const END_EVENTS: ReadonlySet<LockEventName> = new Set(['halocksmith:released', 'halocksmith:lost', 'halocksmith:dropped'])

/** One `instrumentLocks()` call or enabled instrumentation. Other installed copies call these methods, so their names are fixed. */
export interface TelemetryRegistration {
  change(options: InstrumentLocksOptions): void
  leave(): void
}

/** The global key of the shared instance. Increment the number if `join()` or {@link TelemetryRegistration} changes. */
const SHARED_KEY = Symbol.for('halocksmith.opentelemetry.1')

/** Adds a registration to the shared instance. Rethrows any error from a provider. */
export function registerTelemetry(options: InstrumentLocksOptions): TelemetryRegistration {
  const shared = globalThis as { [SHARED_KEY]?: Pick<LockTelemetry, 'join'> | undefined }
  shared[SHARED_KEY] ??= new LockTelemetry(() => {
    shared[SHARED_KEY] = undefined
  })
  return shared[SHARED_KEY].join(options)
}

const NAME_OF_WARNING =
  'Lock instrumentation was enabled more than once with different nameOf functions. Each lock is counted once, using the last nameOf. Enable it only once, or pass the same function'

class LockTelemetry {
  /** In registration order. */
  private readonly registrations = new Map<object, InstrumentLocksOptions>()
  private readonly registries: readonly Pick<ProviderRegistry<object, TelemetryRecorder>, 'reconcile' | 'getRecorders'>[] = [
    new ProviderRegistry(getMeterProvider, (provider, getAttributes, existing: WaitRecorder | undefined) =>
      createWaitRecorder(provider.getMeter(INSTRUMENTATION_SCOPE, VERSION), getAttributes, existing?.waiting),
    ),
    new ProviderRegistry(getMeterProvider, (provider, getAttributes, existing: HoldRecorder | undefined) =>
      createHoldRecorder(provider.getMeter(INSTRUMENTATION_SCOPE, VERSION), getAttributes, existing?.held),
    ),
    new ProviderRegistry(getMeterProvider, (provider, getAttributes) =>
      createRateLimitRecorder(provider.getMeter(INSTRUMENTATION_SCOPE, VERSION), getAttributes),
    ),
    new ProviderRegistry(getTracerProvider, (provider, getAttributes) =>
      createSpanRecorder(provider.getTracer(INSTRUMENTATION_SCOPE, VERSION), getAttributes),
    ),
  ]
  private recorders: readonly TelemetryRecorder[] = []
  private readonly holdTracker = new HoldTracker((grant) => {
    for (const recorder of this.recorders) recorder.onHold?.(grant)
  })
  private globalMeterProvider: unknown
  private globalTracerProvider: unknown
  private unsubscribes: readonly (() => void)[] = []
  private warned = false

  constructor(private readonly onEmpty: () => void) {}

  join(options: InstrumentLocksOptions): TelemetryRegistration {
    const key = {}
    const change = (changed: InstrumentLocksOptions): void => {
      const previous = this.registrations.get(key)
      this.registrations.set(key, changed)
      try {
        this.reconcile()
      } catch (error) {
        if (previous === undefined) leave()
        else change(previous)
        throw error
      }
    }
    const leave = (): void => {
      if (this.registrations.delete(key)) this.reconcile()
    }
    change(options)
    return { change, leave }
  }

  private reconcile(): void {
    this.globalMeterProvider = getMeterProvider({})
    this.globalTracerProvider = getTracerProvider({})
    const all = [...this.registrations.values()]
    const overridden = this.registries.map((registry) => registry.reconcile(all))
    this.recorders = this.registries.flatMap((registry) => registry.getRecorders())
    if (overridden.includes(true) && !this.warned) this.warn()
    if (all.length > 0 && this.unsubscribes.length === 0) this.unsubscribes = EVENTS.map((event) => this.subscribe(event))
    if (all.length > 0) return
    for (const unsubscribe of this.unsubscribes) unsubscribe()
    this.unsubscribes = []
    this.onEmpty()
  }

  private subscribe<K extends LockEventName>(event: K): () => void {
    return onLockEvent(event, (message) => {
      // The SDK may register the global providers after instrumentation was enabled.
      if (getMeterProvider({}) !== this.globalMeterProvider || getTracerProvider({}) !== this.globalTracerProvider) this.reconcile()
      if (END_EVENTS.has(event) && this.holdTracker.discardIdleSlot((message as LockEvents['halocksmith:dropped']).id)) return
      for (const { handlers } of this.recorders) handlers[event]?.(message)
      this.holdTracker.handlers[event]?.(message)
    })
  }

  private warn(): void {
    this.warned = true
    process.emitWarning(NAME_OF_WARNING, { type: 'HalocksmithWarning', code: 'HALOCKSMITH_NAME_OF' })
  }
}
