/**
 * Decides how many calls may have a limiter turn at a time: enough that the round trips of a turn do not lower the rate, and few enough
 * for priorities, which order only the calls that still wait for a turn.
 */

/** As many calls have a turn as the limit allows in this time, or in {@link ROUND_TRIPS_PER_TURN} if that is longer. */
const NEAR_TURN_MS = 250
/** A turn has five steps. On a database, each is a read and a write, which wait for the connection and may be repeated. */
const ROUND_TRIPS_PER_TURN = 32
const MAX_NEAR_TURNS = 64
const MAX_TURNS = 256
const SAMPLE_COUNT = 3

/** The round trip to a store. It is the shortest of the last samples, because one may include a login or a blocked event loop. */
export class RoundTrip {
  private samplesMs: readonly number[] = []

  get durationMs(): number {
    return this.samplesMs.length === 0 ? 0 : Math.min(...this.samplesMs)
  }

  get isLong(): boolean {
    return ROUND_TRIPS_PER_TURN * this.durationMs > NEAR_TURN_MS
  }

  /** The store seems distant, but there are too few samples to tell. */
  get isDoubtful(): boolean {
    return this.isLong && this.samplesMs.length < SAMPLE_COUNT
  }

  record(sampleMs: number): void {
    this.samplesMs = [...this.samplesMs, sampleMs].slice(-SAMPLE_COUNT)
  }
}

/** The number on a near store. It stays well below `maxCalls`, or the first permit of a call would expire while it waits for the second. */
export function getMinTurnCount(maxCalls: number, windowMs: number): number {
  return Math.max(1, Math.floor(Math.min(MAX_NEAR_TURNS, maxCalls / 4, (maxCalls * NEAR_TURN_MS) / windowMs)))
}

/** The number that the distance requires, which may be 0. @param callCount how many calls both quotas allow in a window */
export function getDistantTurnCount(callCount: number, windowMs: number, roundTrip: RoundTrip): number {
  if (!roundTrip.isLong) return 0
  return Math.floor(Math.min(MAX_TURNS, callCount / 2, (callCount * ROUND_TRIPS_PER_TURN * roundTrip.durationMs) / windowMs))
}
