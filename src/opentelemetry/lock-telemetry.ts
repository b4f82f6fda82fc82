/**
 * Measures all locks of the process. There is only one such object, shared by all calls and all copies of the package, because a second one
 * would count every lock twice.
 */

import { type LockEventName, onLockEvent } from '../index.js'
import { createHoldRecorder, type HoldRecorder } from './hold-metrics.js'
import type { InstrumentLocksOptions } from './options.js'
import { ProviderRegistry } from './provider-registry.js'
import { getMeterProvider, getTracerProvider } from './providers.js'
import type { TelemetryRecorder } from './recorder.js'
import { createSpanRecorder } from './spans.js'
import { createWaitRecorder, type WaitRecorder } from './wait-metrics.js'

export const INSTRUMENTATION_SCOPE = 'halocksmith'
/** The version in package.json; a test compares them. */
export const VERSION = '3.0.0'

/** All events that a {@link TelemetryRecorder} can handle. */
const EVENTS: readonly LockEventName[] = [
  ...(['halocksmith:waiting', 'halocksmith:granted', 'halocksmith:ungranted', 'halocksmith:released'] as const),
  ...(['halocksmith:renewed', 'halocksmith:unknown', 'halocksmith:lost', 'halocksmith:dropped'] as const),
]

/** One call of `instrumentLocks`, or one enabled instrumentation. */
export interface TelemetryRegistration {
  change(options: InstrumentLocksOptions): void
  leave(): void
}

/** Where copies of the package share the object. Change the number when its methods change. */
const SHARED = Symbol.for('halocksmith.opentelemetry.1')

/** @throws what a provider throws */
export function registerTelemetry(options: InstrumentLocksOptions): TelemetryRegistration {
  const shared = globalThis as { [SHARED]?: Pick<LockTelemetry, 'join'> | undefined }
  shared[SHARED] ??= new LockTelemetry(() => {
    shared[SHARED] = undefined
  })
  return shared[SHARED].join(options)
}

const WARNING =
  'The metrics and spans of locks were asked for more than once, with different nameOf. Each lock is counted once, and shown by the last nameOf that was given'

class LockTelemetry {
  /** In the order of their calls. */
  private readonly askers = new Map<object, InstrumentLocksOptions>()
  private readonly outputs: readonly Pick<ProviderRegistry<object, TelemetryRecorder>, 'reconcile' | 'getRecorders'>[] = [
    new ProviderRegistry(getMeterProvider, (provider, attributesOf, before: WaitRecorder | undefined) =>
      createWaitRecorder(provider.getMeter(INSTRUMENTATION_SCOPE, VERSION), attributesOf, before?.waiting),
    ),
    new ProviderRegistry(getMeterProvider, (provider, attributesOf, before: HoldRecorder | undefined) =>
      createHoldRecorder(provider.getMeter(INSTRUMENTATION_SCOPE, VERSION), attributesOf, before?.held),
    ),
    new ProviderRegistry(getTracerProvider, (provider, attributesOf) =>
      createSpanRecorder(provider.getTracer(INSTRUMENTATION_SCOPE, VERSION), attributesOf),
    ),
  ]
  /** The parts of all outputs. */
  private parts: readonly TelemetryRecorder[] = []
  private globalMeters: unknown
  private globalTracers: unknown
  private stops: readonly (() => void)[] = []
  private warned = false

  constructor(private readonly ended: () => void) {}

  join(options: InstrumentLocksOptions): TelemetryRegistration {
    const asker = {}
    const change = (changed: InstrumentLocksOptions): void => {
      const before = this.askers.get(asker)
      this.askers.set(asker, changed)
      try {
        this.adjust()
      } catch (error) {
        if (before === undefined) leave()
        else change(before)
        throw error
      }
    }
    const leave = (): void => {
      if (this.askers.delete(asker)) this.adjust()
    }
    change(options)
    return { change, leave }
  }

  private adjust(): void {
    this.globalMeters = getMeterProvider({})
    this.globalTracers = getTracerProvider({})
    const all = [...this.askers.values()]
    const ignored = this.outputs.map((outputs) => outputs.reconcile(all))
    this.parts = this.outputs.flatMap((outputs) => outputs.getRecorders())
    if (ignored.includes(true) && !this.warned) this.warn()
    if (all.length > 0 && this.stops.length === 0) this.stops = EVENTS.map((event) => this.listen(event))
    if (all.length > 0) return
    for (const stop of this.stops) stop()
    this.stops = []
    this.ended()
  }

  private listen<K extends LockEventName>(event: K): () => void {
    return onLockEvent(event, (message) => {
      // The SDK may set the global providers after this began.
      if (getMeterProvider({}) !== this.globalMeters || getTracerProvider({}) !== this.globalTracers) this.adjust()
      for (const { handlers: on } of this.parts) on[event]?.(message)
    })
  }

  private warn(): void {
    this.warned = true
    process.emitWarning(WARNING, {
      type: 'HalocksmithWarning',
      code: 'HALOCKSMITH_NAME_OF',
    })
  }
}
