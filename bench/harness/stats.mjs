// @ts-check
/** Summary statistics. */

/**
 * Returns the nearest-rank percentile: the smallest value that is greater than or equal to a fraction `q` of the values.
 *
 * @param {ArrayLike<number>} values at least one
 * @param {number} q from 0 to 1; 0.5 gives the median if the number of values is odd
 */
export function percentile(values, q) {
  const sorted = Float64Array.from(values).sort()
  return /** @type {number} */ (sorted[Math.max(0, Math.ceil(q * sorted.length) - 1)])
}

/** @param {ArrayLike<number>} values at least one; for an even count, the result is the mean of the two middle values */
export function median(values) {
  const sorted = Float64Array.from(values).sort()
  const middle = sorted.length >> 1
  const [lower = Number.NaN, upper = Number.NaN] = sorted.subarray(middle - 1, middle + 1)
  return sorted.length % 2 === 1 ? percentile(sorted, 0.5) : (lower + upper) / 2
}

/**
 * Returns Jain's fairness index: 1 if all shares are equal, 1/n if one participant has everything.
 *
 * @param {readonly number[]} shares
 */
export function jainIndex(shares) {
  const sum = shares.reduce((total, share) => total + share, 0)
  const squares = shares.reduce((total, share) => total + share * share, 0)
  return squares === 0 ? 1 : (sum * sum) / (shares.length * squares)
}
