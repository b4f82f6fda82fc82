/**
 * A store counts the durations of a release from its arrival. Each layer that delays or repeats a release therefore sends what remains of
 * them. Otherwise a result would outlast its interval after an outage, and the next run of its job would be skipped.
 */

import type { Clock } from '../util/time/clock.js'
import { DRIFT } from '../util/time/lease-timing.js'
import type { ReleaseOptions } from './store.js'

/** Returns the options for a release at this local time. Default: now. */
export type ReleaseCountdown = (atMs?: number) => ReleaseOptions

/** The durations count from now. They never end early, even if this machine's clock runs faster than the store's. */
export function startCountdown(options: ReleaseOptions, clock: Pick<Clock, 'now'>): ReleaseCountdown {
  const { keepMs, outcome } = options
  if (!keepMs && !outcome?.keepMs) return () => options
  const startedAtMs = clock.now()
  return (atMs = clock.now()) => {
    const elapsedMs = Math.max(0, Math.floor((1 - DRIFT) * (atMs - startedAtMs)))
    return {
      ...options,
      ...(keepMs && { keepMs: Math.max(0, keepMs - elapsedMs) }),
      ...(outcome && { outcome: { ...outcome, keepMs: Math.max(0, outcome.keepMs - elapsedMs) } }),
    }
  }
}
