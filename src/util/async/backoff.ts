/** Exponential backoff for retries. */

export interface BackoffOptions {
  /** The delay for attempt 0. It doubles with each further attempt. */
  readonly baseMs: number
  /** The upper limit of the delay, before jitter. Default: none. */
  readonly maxMs?: number
  /** The range of a random factor for the delay, so that clients do not retry in lockstep. `[0, 1]` is full jitter. Default: none. */
  readonly jitter?: readonly [min: number, max: number]
}

/** Returns a function that computes the delay in milliseconds for a zero-based attempt number. */
export function backoff({ baseMs, maxMs = Number.POSITIVE_INFINITY, jitter }: BackoffOptions): (attempt: number) => number {
  return (attempt) => {
    const delayMs = Math.min(maxMs, baseMs * 2 ** attempt)
    return jitter === undefined ? delayMs : delayMs * (jitter[0] + (jitter[1] - jitter[0]) * Math.random())
  }
}
