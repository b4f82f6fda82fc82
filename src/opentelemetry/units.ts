/** Units and buckets of metrics. OpenTelemetry measures time in seconds. */

const BOUNDARIES = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300]

/** The histogram options for waits and renewals. OpenTelemetry measures time in seconds. */
export const DURATION_HISTOGRAM_OPTIONS = Object.freeze({ unit: 's', advice: { explicitBucketBoundaries: [...BOUNDARIES, 3_600] } })

/** The histogram options for hold times. Jobs hold locks for hours and leaders for days, and alerts compare against the usual time. */
export const HOLD_HISTOGRAM_OPTIONS = Object.freeze({
  unit: 's',
  advice: { explicitBucketBoundaries: [...BOUNDARIES, 1_800, 3_600, 21_600, 86_400, 604_800] },
})

export function toSeconds(ms: number): number {
  return ms / 1_000
}
