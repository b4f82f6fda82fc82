/** Decides whether a short silence means that a connection was dropped. It does not on a link or a server that has just been that slow. */

const SLOW_REPLY_MS = 600
const MEMORY_MS = 60_000

export class ReplyTimes {
  private slowAtMs = Number.NEGATIVE_INFINITY

  record(silentMs: number, nowMs: number): void {
    if (silentMs > SLOW_REPLY_MS) this.slowAtMs = nowMs
  }

  /** The silence then counts as a slow reply, so that the repeated request gets its full timeout. */
  takeSuspicion(silentMs: number, nowMs: number): boolean {
    const isSuspicious = silentMs > SLOW_REPLY_MS && nowMs - this.slowAtMs > MEMORY_MS
    if (isSuspicious) this.slowAtMs = nowMs
    return isSuspicious
  }
}
