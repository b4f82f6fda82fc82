import type { Grant } from '../store.js'

/** What the rules need from the store that uses them. Times are milliseconds of the store's clock. */
export interface RulesContext {
  readonly claimWindowMs: number
  readonly waiterTtlMs: number
  /** A time as whole microseconds since 1970: fencing tokens and tickets are made from it. */
  toEpochUs(nowMs: number): number
  isListening(id: string): boolean
  /** Sends word to the id's session that its waiter was granted. Like the next two, it arrives after the operation. */
  notifyGranted(id: string, grant: Grant): void
  /** Sends word that the claim should ask for its state again. */
  notifyChanged(id: string): void
  /** Sends word that the waiter is no longer alone in the queue. */
  notifyOthersWait(id: string): void
  getSession(id: string): string
  /** How many times the usual interval a waiter far behind may let pass between its requests, at most. Absent: 1. */
  readonly maxPollMultiplier?: number
  /** A transaction relies on the present holder, so that nobody else may be granted the name. Absent: false. */
  readonly isGuarded?: boolean
  /** Whether the store will notice when the process of this session ends. Absent: never, and leases alone decide. */
  detectsExit?(session: string): boolean
}
