// @ts-check

/**
 * Returns monotonic milliseconds that are comparable across the processes of a host. `performance.now()` has a per-process origin.
 *
 * @returns {number}
 */
export function sharedNowMs() {
  return Number(process.hrtime.bigint()) / 1e6
}
