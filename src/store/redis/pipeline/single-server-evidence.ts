/** Keeps the answer to `protocol/single-server-query.ts` for the current connection. Without it, each lock gets a script call of its own. */

import { backoff } from '../../../util/async/backoff.js'
import { runOutsideContext } from '../../../util/async/context.js'
import type { Clock } from '../../../util/time/clock.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import type { RedisClient } from '../clients/client.js'
import { checkSingleServer } from '../protocol/single-server-query.js'

/** The pause after a query without an answer. It grows, because the query itself may be what ends the connection. */
const getPauseMs = backoff({ baseMs: 250, maxMs: 600_000 })

export class SingleServerEvidence {
  private answer: boolean | undefined
  /** Identifies the query in flight. */
  private query: symbol | undefined
  private failureCount = 0
  private notBeforeMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    /** Called when a query is no longer in flight, unless its connection was lost. */
    private readonly onSettled: () => void,
  ) {}

  get isConfirmed(): boolean {
    return this.answer === true || this.client.isSingleServer === true
  }

  get isPending(): boolean {
    return this.query !== undefined
  }

  /** Sends the query, unless it has been answered, is in flight, or has just failed. */
  request(): void {
    const isNeeded = this.answer === undefined && !this.isPending && !this.isConfirmed
    if (!isNeeded || !this.client.isUp || this.clock.now() < this.notBeforeMs) return

    const query = Symbol('query')
    this.query = query
    // The answer serves all callers.
    void runOutsideContext(async () => {
      const answer = await checkSingleServer((args) => withNativeTimers(() => this.client.command(args)))
      if (query !== this.query) return
      this.record(answer)
      this.onSettled()
    })
  }

  /** The next connection may lead elsewhere. */
  onDisconnect(): void {
    if (this.isPending) this.record(undefined)
    this.answer = undefined
  }

  private record(answer: boolean | undefined): void {
    this.query = undefined
    this.answer = answer
    if (answer === undefined) {
      this.notBeforeMs = this.clock.now() + getPauseMs(this.failureCount)
      this.failureCount += 1
    } else {
      this.failureCount = 0
    }
  }
}
