/** The timestamp from which fencing tokens and queue positions are derived. `redis/lua/includes/settings.lua` does the same in Redis. */

/** September 2001. From then on timestamps have 16 digits, and the Redis queue relies on that fixed width. */
const MIN_US = 1e15
/** March 2255, some weeks before `Number.MAX_SAFE_INTEGER`, so that locks in use at that time still have tokens left. */
const MAX_US = 9e15

/** Converts to microseconds since the epoch. A badly set clock is shifted into the supported range, so that tokens still increase. */
export function toTokenTimeUs(wallMs: number): number {
  const us = Math.floor(wallMs * 1_000)
  if (us >= MIN_US && us < MAX_US) return us
  return us < MIN_US ? MIN_US + Math.max(0, us) : MAX_US - MIN_US + (us % MIN_US)
}
