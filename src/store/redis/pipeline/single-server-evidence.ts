/** Keeps the answer to `protocol/single-server-query.ts` for the current connection. Without it, each lock gets a script call of its own. */

import { backoff } from '../../../util/async/backoff.js'
import { runOutsideContext } from '../../../util/async/context.js'
import type { Clock } from '../../../util/time/clock.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import type { RedisClient } from '../clients/client.js'
import { askIfSingleServer } from '../protocol/single-server-query.js'

/** The pause after a question without an answer. It grows, because the question itself may be what ends the connection. */
const getPauseMs = backoff({ baseMs: 250, maxMs: 600_000 })

export class SingleServerEvidence {
  private answer: boolean | undefined
  /** Identifies the question in flight. */
  private question: symbol | undefined
  private unansweredCount = 0
  private notBeforeMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    /** Called when a question is no longer in flight, unless its connection was lost. */
    private readonly onSettled: () => void,
  ) {}

  get isConfirmed(): boolean {
    return this.answer === true || this.client.isSingleServer === true
  }

  get isAsking(): boolean {
    return this.question !== undefined
  }

  /** Sends the question, unless it has been answered, is in flight, or has just failed. */
  ask(): void {
    const isNeeded = this.answer === undefined && !this.isAsking && !this.isConfirmed
    if (!isNeeded || !this.client.isUp || this.clock.now() < this.notBeforeMs) return

    const question = Symbol('question')
    this.question = question
    // The answer serves all callers.
    void runOutsideContext(async () => {
      const answer = await askIfSingleServer((args) => withNativeTimers(() => this.client.command(args)))
      if (question !== this.question) return
      this.record(answer)
      this.onSettled()
    })
  }

  /** The next connection may lead elsewhere. */
  onDisconnect(): void {
    if (this.isAsking) this.record(undefined)
    this.answer = undefined
  }

  private record(answer: boolean | undefined): void {
    this.question = undefined
    this.answer = answer
    if (answer === undefined) {
      this.notBeforeMs = this.clock.now() + getPauseMs(this.unansweredCount)
      this.unansweredCount += 1
    } else {
      this.unansweredCount = 0
    }
  }
}
