/** Units and buckets of metrics. OpenTelemetry measures time in seconds. */

const BOUNDARIES = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300]

/** For waits and renewals. */
export const DURATION_HISTOGRAM_OPTIONS = Object.freeze({ unit: 's', advice: { explicitBucketBoundaries: [...BOUNDARIES, 3_600] } })

/** For holding. Jobs hold locks for hours and leaders for days, and an alert needs to know what is usual. */
export const HOLD_HISTOGRAM_OPTIONS = Object.freeze({
  unit: 's',
  advice: { explicitBucketBoundaries: [...BOUNDARIES, 1_800, 3_600, 21_600, 86_400, 604_800] },
})

export function toSeconds(ms: number): number {
  return ms / 1_000
}
