/**
 * The subscription on which a process is asked to verify its locks after a flush. The asking process awaits an answer from each subscriber,
 * so a process must have subscribed before it holds a lock.
 */

import { waitAtMost } from '../../../util/async/timeout.js'
import type { Clock } from '../../../util/time/clock.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import { ClientError, type RedisClient } from '../clients/client.js'
import { isCommandDenied } from '../clients/shared/library-errors.js'

/** How long the first grant waits for the subscription. Locking must work without it. */
const SUBSCRIBE_TIMEOUT_MS = 1_000

export class CallSubscription {
  /** The ID of the last call that was sent to this subscriber. */
  lastCall: string | undefined
  isConfirmed = false
  /** Whether the first attempt to subscribe is still awaited. */
  isPending = true
  private subscribing: Promise<(() => Promise<void>) | undefined> | undefined
  private firstAttempt: Promise<void> | undefined

  /** @param onCall also called if a call may have been missed */
  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly channel: string,
    private readonly onCall: () => void,
  ) {}

  /** Subscribes, unless that is done, under way or denied. Resolves when the first attempt has ended. */
  start(): Promise<void> {
    this.subscribing ??= this.subscribe()
    this.firstAttempt ??= waitAtMost(SUBSCRIBE_TIMEOUT_MS, this.clock, this.subscribing).then(() => {
      this.isPending = false
    })
    return this.firstAttempt
  }

  close(): void {
    this.subscribing?.then((unsubscribe) => unsubscribe?.()).catch(() => undefined)
  }

  private async subscribe(): Promise<(() => Promise<void>) | undefined> {
    const message = (call: string) => {
      if (!/^\d{1,20}$/.test(call)) return
      this.lastCall = call
      this.onCall()
    }
    try {
      const unsubscribe = await withNativeTimers(() => this.client.subscribe(this.channel, { message, restored: this.onCall }))
      this.isConfirmed = true
      this.isPending = false
      return unsubscribe
    } catch (error) {
      // The subscription for notifications fails too, and warns.
      const isDenied = error instanceof ClientError && isCommandDenied(error)
      if (!isDenied) this.subscribing = undefined
      this.isPending = false
      return undefined
    }
  }
}
