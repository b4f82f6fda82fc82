/**
 * Notices a dead connection: nothing is answered any more, but no error was reported. Load balancers and firewalls may drop a connection
 * silently, and the system notices that only after a quarter of an hour. A timer runs only while requests are under way.
 */

import type { Clock, Timer } from '../../../../../util/time/clock.js'

/** How often the system sends a sign of life on an idle connection. Most load balancers drop a connection after a minute or later. */
export const TCP_KEEP_ALIVE_MS = 30_000

const LOOK_EVERY_MS = 250
/** After so many looks in a row without an answer, the connection counts as dead. */
const SILENT_LOOKS = 3

export class ResponseWatchdog {
  /** How many requests are not answered yet. */
  private open = 0
  private answers = 0
  /** How many answers there were at the last look, and how many looks in a row there was no other. */
  private seen = 0
  private looks = 0
  private timer: Timer | undefined
  private closed = false
  /** Until then the server may wait for its replicas, and does not answer. */
  private quietUntilMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly clock: Clock,
    /** Called once, and again if there are more requests after that. `isOver` tells whether an answer has come since. */
    private readonly noticed: (isOver: () => boolean) => void,
  ) {}

  /** A command was sent. */
  recordRequest(args: readonly string[]): void {
    if (args[0] === 'WAIT') this.quietUntilMs = Math.max(this.quietUntilMs, this.clock.now()) + Number(args[2])
    this.open += 1
    if (this.timer !== undefined || this.closed) return
    this.seen = this.answers
    this.arm()
  }

  /** The answer to a command has come. A refusal counts too. */
  recordReply(): void {
    this.open -= 1
    this.answers += 1
  }

  /** Returns a function that tells whether an answer has come after this call. */
  trackReplies(): () => boolean {
    const { answers } = this
    return () => this.answers !== answers
  }

  /** A command was lost with its connection. */
  recordLoss(): void {
    this.open -= 1
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private arm(): void {
    this.timer = this.clock.after(LOOK_EVERY_MS, () => {
      this.timer = undefined
      const { answers } = this
      const isSilent = answers === this.seen && this.open > 0 && this.clock.now() > this.quietUntilMs
      this.looks = isSilent ? this.looks + 1 : 0
      this.seen = answers
      if (this.looks === SILENT_LOOKS) {
        this.looks = 0
        this.noticed(this.trackReplies())
      } else if (this.open > 0) {
        this.arm()
      }
    })
  }
}
