/** The time from which fencing tokens and tickets are made. `redis/lua/includes/settings.lua` does the same in Redis. */

/** September 2001. From then on the number has 16 digits, and the queue in Redis relies on their number. */
const EARLIEST_US = 1e15
/** March 2255. JavaScript's exact integers end some weeks later, so there are tokens left for names that are in use then. */
const LATEST_US = 9e15

/** Microseconds since 1970. Dates outside the limits are wrong: a time within them that runs as fast takes their place, so that tokens grow. */
export function toTokenTimeUs(wallMs: number): number {
  const us = Math.floor(wallMs * 1_000)
  if (us >= EARLIEST_US && us < LATEST_US) return us
  return us < EARLIEST_US ? EARLIEST_US + Math.max(0, us) : LATEST_US - EARLIEST_US + (us % EARLIEST_US)
}
