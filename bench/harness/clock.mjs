// @ts-check

/**
 * Returns monotonic milliseconds that are comparable across the processes of a host. `performance.now()` has a per-process origin.
 *
 * @returns {number}
 */
export function sharedNowMs() {
  return Number(process.hrtime.bigint()) / 1e6
}

/**
 * @template Result
 * @param {number} timeoutMs
 * @param {Promise<Result>} work
 * @returns {Promise<Result | undefined>} undefined if `work` has not finished in time
 */
export function waitAtMost(timeoutMs, work) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(undefined), timeoutMs)
    work.finally(() => clearTimeout(timer)).then(resolve, reject)
  })
}
