/**
 * Detects a dead connection: requests get no replies, but no error is reported. Load balancers and firewalls may drop a connection
 * silently, which the operating system notices only after about 15 minutes. The timer runs only while requests are in flight.
 */

import type { Clock, Timer } from '../../../../../util/time/clock.js'

/** The TCP keep-alive delay for idle connections. Most load balancers drop a connection after one idle minute or more. */
export const TCP_KEEP_ALIVE_MS = 30_000

const CHECK_INTERVAL_MS = 250
/** The connection counts as dead after this many consecutive checks without a reply. */
const MAX_SILENT_CHECKS = 3
/** What a network of 4 Mbit/s transmits between two checks. A longer request gets correspondingly more checks. */
const REQUEST_LENGTH_PER_CHECK = 125_000

export class ResponseWatchdog {
  private inFlight = 0
  private replyCount = 0
  /** The reply count at the last check, and the number of consecutive checks that found it unchanged. */
  private lastReplyCount = 0
  private silentChecks = 0
  /** The additional checks for the largest request in flight, and the number of replies until all large requests are answered. */
  private uploadChecks = 0
  private uploadReplyCount = 0
  private timer: Timer | undefined
  private closed = false
  /** Until this time, the server may be blocked in WAIT, so no reply is expected. */
  private blockedUntilMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly clock: Clock,
    /** Called once per stall, and again only after further requests. `hasRecovered` returns whether a reply has arrived since. */
    private readonly onUnresponsive: (hasRecovered: () => boolean) => void,
  ) {}

  recordRequest(args: readonly string[]): void {
    if (args[0] === 'WAIT') this.blockedUntilMs = Math.max(this.blockedUntilMs, this.clock.now()) + Number(args[2])
    const uploadChecks = Math.floor(args.reduce((sum, arg) => sum + arg.length, 0) / REQUEST_LENGTH_PER_CHECK)
    this.inFlight += 1
    if (uploadChecks > 0) {
      this.uploadChecks = Math.max(this.uploadChecks, uploadChecks)
      this.uploadReplyCount = this.inFlight
    }
    if (this.timer !== undefined || this.closed) return
    this.lastReplyCount = this.replyCount
    this.scheduleCheck()
  }

  /** Records a reply. Error replies count too. */
  recordReply(): void {
    this.completeRequest()
    this.replyCount += 1
  }

  /** Records a part of a reply. On a slow network, a large reply takes longer than a connection may be silent. */
  recordPartialReply(): void {
    this.replyCount += 1
  }

  /** Returns a function that reports whether a reply has arrived since this call. */
  trackReplies(): () => boolean {
    const { replyCount } = this
    return () => this.replyCount !== replyCount
  }

  /** Records that a request was lost with its connection. */
  recordLoss(): void {
    this.completeRequest()
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private completeRequest(): void {
    this.inFlight -= 1
    if (this.uploadReplyCount > 0) this.uploadReplyCount -= 1
    if (this.uploadReplyCount === 0) this.uploadChecks = 0
  }

  private scheduleCheck(): void {
    this.timer = this.clock.after(CHECK_INTERVAL_MS, () => {
      this.timer = undefined
      const { replyCount } = this
      const isSilent = replyCount === this.lastReplyCount && this.inFlight > 0 && this.clock.now() > this.blockedUntilMs
      this.silentChecks = isSilent ? this.silentChecks + 1 : 0
      this.lastReplyCount = replyCount
      if (this.silentChecks >= MAX_SILENT_CHECKS + this.uploadChecks) {
        this.silentChecks = 0
        this.onUnresponsive(this.trackReplies())
      } else if (this.inFlight > 0) {
        this.scheduleCheck()
      }
    })
  }
}
