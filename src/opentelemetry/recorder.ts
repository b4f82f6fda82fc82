import type { LockEventName, LockEvents } from '../index.js'

/** Turns lock events into a group of metrics, or into spans. */
export interface TelemetryRecorder {
  readonly handlers: { readonly [K in LockEventName]?: (message: LockEvents[K]) => void }
  /** Ends open measurements and spans. Called when no more events will arrive. */
  stop(): void
}
