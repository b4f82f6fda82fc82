/**
 * Limits the large results of `once()` that are on their way to the store. A lease is not renewed after its release has been sent, and the
 * renewals of other locks wait behind that release. Further results therefore wait here, where their locks are still held and renewed.
 */

import { LinkedList, type ListNode } from '../util/collections/linked-list.js'
import type { Clock } from '../util/time/clock.js'
import type { LeaseHandle } from './lease-handle.js'

/** A shorter result costs about as much as the renewal that its wait could need. */
const MIN_LIMITED_LENGTH = 2_000
/** The store is assumed to take at least this many characters per millisecond. */
const MIN_LENGTH_PER_MS = 200
/** The results in flight may take this fraction of the shortest lease. Two thirds of it are left when its renewal is sent. */
const TRANSFER_FRACTION = 1 / 4

interface WaitingResult extends ListNode<WaitingResult> {
  send(): void
}

type Handle = Pick<LeaseHandle, 'isReleaseUnconfirmed'>
type Released = { readonly released: boolean }

export class ResultThrottle {
  /** Oldest first. */
  private readonly waiting = new LinkedList<WaitingResult>()
  private inFlightLength = 0
  /** The sum of all stored results. Its growth during a release gives a lower bound for the speed of the store. */
  private storedLength = 0
  private lengthPerMs = MIN_LENGTH_PER_MS
  private isClosed = false

  constructor(
    private readonly clock: Pick<Clock, 'now'>,
    private readonly leases: { getShortestTtlMs(): number },
  ) {}

  /** Calls `release` at once if its result is short or there is room for it, and otherwise when earlier results have been stored. */
  run<Outcome extends Released>(handle: Handle, length: number, release: () => Promise<Outcome>): Promise<Outcome> {
    if (length < MIN_LIMITED_LENGTH || this.isClosed) return release()
    if (this.waiting.first === undefined && this.hasRoom) return this.send(handle, length, release)
    return new Promise((resolve) => {
      this.waiting.add({ send: () => resolve(this.send(handle, length, release)), prev: undefined, next: undefined })
    })
  }

  /** Ends all waits, because the locksmith is about to release the remaining locks without their results. */
  close(): void {
    this.isClosed = true
    this.sendWaiting(true)
  }

  private get hasRoom(): boolean {
    return this.inFlightLength < this.lengthPerMs * this.leases.getShortestTtlMs() * TRANSFER_FRACTION
  }

  private async send<Outcome extends Released>(handle: Handle, length: number, release: () => Promise<Outcome>): Promise<Outcome> {
    const sentAtMs = this.clock.now()
    const previouslyStoredLength = this.storedLength
    this.inFlightLength += length
    try {
      const outcome = await release()
      if (outcome.released) {
        this.storedLength += length
        const lengthPerMs = (this.storedLength - previouslyStoredLength) / Math.max(1, this.clock.now() - sentAtMs)
        this.lengthPerMs = Math.max(MIN_LENGTH_PER_MS, lengthPerMs)
      }
      return outcome
    } finally {
      this.inFlightLength -= length
      // In an outage, the waiting results would time out a few at a time.
      this.sendWaiting(handle.isReleaseUnconfirmed)
    }
  }

  private sendWaiting(ignoresLimit: boolean): void {
    for (let next = this.waiting.first; next !== undefined; next = this.waiting.first) {
      if (!ignoresLimit && !this.hasRoom) return
      this.waiting.remove(next)
      next.send()
    }
  }
}
