/** Keeps the answer to `protocol/single-server-query.ts` for the current connection. Without it, each lock gets a script call of its own. */

import { backoff } from '../../../util/async/backoff.js'
import { runOutsideContext } from '../../../util/async/context.js'
import type { Clock } from '../../../util/time/clock.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import type { RedisClient } from '../clients/client.js'
import { type Destination, findDestination } from '../protocol/single-server-query.js'

/** The pause after a query without an answer. It grows, because the query itself may be what ends the connection. */
const getPauseMs = backoff({ baseMs: 250, maxMs: 600_000 })

export class SingleServerEvidence {
  private answer: Destination | undefined
  /** The query in flight. */
  private query: Promise<Destination | undefined> | undefined
  private failureCount = 0
  private notBeforeMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly prefix: string,
    /** Called when a query is no longer in flight, unless its connection was lost. */
    private readonly onSettled: () => void,
  ) {}

  get isConfirmed(): boolean {
    return this.answer === 'server' || this.client.isSingleServer === true
  }

  get isPending(): boolean {
    return this.query !== undefined
  }

  /** Sends the query, unless it has been answered, is in flight, or has just failed. */
  request(): void {
    const isNeeded = this.answer === undefined && !this.isPending && !this.isConfirmed
    if (isNeeded && this.client.isUp && this.clock.now() >= this.notBeforeMs) void this.refresh()
  }

  /** Sends the query even if it has been answered, unless it is in flight. */
  refresh(): Promise<Destination | undefined> {
    if (this.query !== undefined) return this.query

    // The answer serves all callers.
    const query: Promise<Destination | undefined> = runOutsideContext(async () => {
      const answer = await findDestination((args) => withNativeTimers(() => this.client.command(args)), this.prefix)
      if (query !== this.query) return undefined
      this.record(answer === 'partial outage' ? undefined : answer)
      this.onSettled()
      return answer
    })
    this.query = query
    return query
  }

  /** The next connection may lead elsewhere. */
  onDisconnect(): void {
    if (this.isPending) this.record(undefined)
    this.answer = undefined
  }

  private record(answer: Destination | undefined): void {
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
