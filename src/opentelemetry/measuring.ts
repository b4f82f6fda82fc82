/**
 * Measures all locks of the process. There is only one such object, shared by all calls and all copies of the package, because a second one
 * would count every lock twice.
 */

import { type LockEventName, onLockEvent } from '../index.js'
import { type Holds, measureHolds } from './holds.js'
import type { InstrumentLocksOptions } from './options.js'
import { Outputs } from './outputs.js'
import type { Part } from './part.js'
import { meterProviderOf, tracerProviderOf } from './providers.js'
import { traceLocks } from './spans.js'
import { measureWaits, type Waits } from './waits.js'

export const SCOPE = 'halocksmith'
/** The version in package.json; a test compares them. */
export const VERSION = '3.0.0'

/** All events that a {@link Part} can handle. */
const EVENTS: readonly LockEventName[] = [
  ...(['halocksmith:waiting', 'halocksmith:granted', 'halocksmith:ungranted', 'halocksmith:released'] as const),
  ...(['halocksmith:renewed', 'halocksmith:unknown', 'halocksmith:lost', 'halocksmith:dropped'] as const),
]

/** One call of `instrumentLocks`, or one enabled instrumentation. */
export interface Asker {
  change(options: InstrumentLocksOptions): void
  leave(): void
}

/** Where copies of the package share the object. Change the number when its methods change. */
const SHARED = Symbol.for('halocksmith.opentelemetry.1')

/** @throws what a provider throws */
export function join(options: InstrumentLocksOptions): Asker {
  const shared = globalThis as { [SHARED]?: Pick<LockMeasuring, 'join'> | undefined }
  shared[SHARED] ??= new LockMeasuring(() => {
    shared[SHARED] = undefined
  })
  return shared[SHARED].join(options)
}

const WARNING =
  'The metrics and spans of locks were asked for more than once, with different nameOf. Each lock is counted once, and shown by the last nameOf that was given'

class LockMeasuring {
  /** In the order of their calls. */
  private readonly askers = new Map<object, InstrumentLocksOptions>()
  private readonly outputs: readonly Pick<Outputs<object, Part>, 'adjust' | 'parts'>[] = [
    new Outputs(meterProviderOf, (provider, attributesOf, before: Waits | undefined) =>
      measureWaits(provider.getMeter(SCOPE, VERSION), attributesOf, before?.waiting),
    ),
    new Outputs(meterProviderOf, (provider, attributesOf, before: Holds | undefined) =>
      measureHolds(provider.getMeter(SCOPE, VERSION), attributesOf, before?.held),
    ),
    new Outputs(tracerProviderOf, (provider, attributesOf) => traceLocks(provider.getTracer(SCOPE, VERSION), attributesOf)),
  ]
  /** The parts of all outputs. */
  private parts: readonly Part[] = []
  private globalMeters: unknown
  private globalTracers: unknown
  private stops: readonly (() => void)[] = []
  private warned = false

  constructor(private readonly ended: () => void) {}

  join(options: InstrumentLocksOptions): Asker {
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
    this.globalMeters = meterProviderOf({})
    this.globalTracers = tracerProviderOf({})
    const all = [...this.askers.values()]
    const ignored = this.outputs.map((outputs) => outputs.adjust(all))
    this.parts = this.outputs.flatMap((outputs) => outputs.parts())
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
      if (meterProviderOf({}) !== this.globalMeters || tracerProviderOf({}) !== this.globalTracers) this.adjust()
      for (const { on } of this.parts) on[event]?.(message)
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
