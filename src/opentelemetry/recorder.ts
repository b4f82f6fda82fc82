import type { LockEventName, LockEvents } from '../index.js'

/** Makes some of the metrics, or the spans, from events. */
export interface TelemetryRecorder {
  readonly handlers: { readonly [K in LockEventName]?: (message: LockEvents[K]) => void }
  /** Ends open measurements and spans, because no more events will arrive. */
  stop(): void
}
