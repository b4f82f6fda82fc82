/** The request timeout. It grows with the round-trip time, because otherwise every request would fail on a slow connection. */

/** The minimum timeout. The server may still execute a request that has timed out. */
export const REQUEST_TIMEOUT_MS = 2_000

/** The timeout until the first reply, which includes loading the client library and connecting. */
const FIRST_REQUEST_TIMEOUT_MS = 5_000

/** No working connection is slower than this. */
const MAX_TIMEOUT_MS = 15_000

export class AdaptiveTimeout {
  private lastRoundTripMs: number | undefined

  get hasAnswered(): boolean {
    return this.lastRoundTripMs !== undefined
  }

  get timeoutMs(): number {
    if (this.lastRoundTripMs === undefined) return FIRST_REQUEST_TIMEOUT_MS
    return Math.min(MAX_TIMEOUT_MS, Math.max(REQUEST_TIMEOUT_MS, 2 * this.lastRoundTripMs))
  }

  /** Records the round-trip time of a reply, including one that arrived after its timeout. */
  recordRoundTrip(roundTripMs: number): void {
    this.lastRoundTripMs = roundTripMs
  }
}
