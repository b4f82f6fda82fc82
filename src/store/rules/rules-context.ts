import type { Grant } from '../store.js'

/** The services that a store provides to the state machine. Times are milliseconds on the store's clock. */
export interface RulesContext {
  readonly claimWindowMs: number
  readonly waiterTtlMs: number
  /** Converts a time to integer microseconds since the epoch, from which fencing tokens and tickets are derived. */
  toEpochUs(nowMs: number): number
  isListening(id: string): boolean
  /** Notifies the claim's session of its grant. All notifications are delivered after the current operation. */
  notifyGranted(id: string, grant: Grant): void
  /** Notifies the claim's session that it should check the claim's state. */
  notifyChanged(id: string): void
  /** Notifies the waiter's session that the waiter is no longer alone in the queue. */
  notifyOthersWait(id: string): void
  getSession(id: string): string
  /** The maximum factor for the poll interval of a waiter far back in the queue. Absent: 1. */
  readonly maxPollMultiplier?: number
  /** A transaction depends on the current holder, so the lock must not be granted to another claim. */
  readonly isGuarded?: boolean
  /** Whether the store will detect the exit of this session's process. Absent: it never does, and only leases apply. */
  detectsExit?(session: string): boolean
}
