/** Detects leaks in the samples of a run with a constant workload. */

/** Measurements by name, such as those of a process or of the server. */
export type Sample = Readonly<Record<string, number>>

/** The fraction of the samples that is ignored, because code is still being compiled and buffers are being sized. */
const WARM_UP = 0.1
const MIN_SAMPLES = 9
/** Relative growth below this fraction is ignored. */
const MIN_GROWTH = 0.1
/** A single step is not a leak: both intervals must grow by more than the allowed growth divided by this number. */
const STEP_DIVISOR = 4

/**
 * Describes the measurements that keep growing. It compares the minimum of each third of the run, since anything above the minimum may
 * have been in use temporarily. A measurement grows if its minimum rises from each third to the next.
 *
 * @param noise the absolute growth to ignore, keyed by the last word of a measurement's name
 * @returns undefined if there are too few samples
 */
export function findGrowth(samples: readonly Sample[], noise: Readonly<Record<string, number>>): string[] | undefined {
  const warm = samples.slice(Math.ceil(samples.length * WARM_UP))
  if (warm.length < MIN_SAMPLES) return undefined
  const third = warm.length / 3
  const names = Object.keys(warm[0] ?? {})
  return names.flatMap((name) => {
    const minOfThird = (part: number) =>
      Math.min(...warm.slice(Math.round(part * third), Math.round((part + 1) * third)).map((sample) => sample[name] ?? 0))
    const [first, second, last] = [minOfThird(0), minOfThird(1), minOfThird(2)]
    const allowed = Math.max(noise[name.split(' ').at(-1) ?? ''] ?? 0, first * MIN_GROWTH)
    const keepsGrowing = Math.min(second - first, last - second) > allowed / STEP_DIVISOR
    if (!keepsGrowing || last - first <= allowed) return []
    return [`${name} grows: at least ${[first, second, last].map(format).join(', then ')}`]
  })
}

const format = (value: number): string => (Number.isInteger(value) ? `${value}` : value.toFixed(1))
