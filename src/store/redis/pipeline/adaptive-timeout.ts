/** How long a request may take. On a slow connection the limit is longer, or every request would fail there. */

/** A request fails if it is not answered in this time. The server may still carry it out. */
export const REQUEST_TIMEOUT_MS = 2_000

/** The limit before the first answer, which includes loading the client library and connecting. */
const FIRST_REQUEST_TIMEOUT_MS = 5_000

/** The longest limit: no connection is slower. */
const LONGEST_TIMEOUT_MS = 15_000

export class AdaptiveTimeout {
  private answeredInMs: number | undefined

  /** Whether there was an answer yet. */
  get hasResponded(): boolean {
    return this.answeredInMs !== undefined
  }

  get timeoutMs(): number {
    if (this.answeredInMs === undefined) return FIRST_REQUEST_TIMEOUT_MS
    return Math.min(LONGEST_TIMEOUT_MS, Math.max(REQUEST_TIMEOUT_MS, 2 * this.answeredInMs))
  }

  /** An answer has arrived, perhaps too late. */
  recordRoundTrip(tookMs: number): void {
    this.answeredInMs = tookMs
  }
}
