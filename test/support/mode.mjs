// @ts-check
/**
 * Default options for all locksmiths in the tests. `npm run test:matrix` uses them to also run the tests with batching and local handoff
 * disabled. Child processes inherit them.
 */

/** @type {Readonly<Record<string, unknown>>} */
export const MODE_OPTIONS = Object.freeze(JSON.parse(process.env.HALOCKSMITH_TEST_OPTIONS ?? '{}'))

/**
 * @template {object} Options
 * @param {Options} options locksmith options, which take precedence over the defaults
 * @returns {Options}
 */
export function withModeOptions(options) {
  const { batchLimit, ...others } = MODE_OPTIONS
  // Only Redis has this option.
  const isRedis = !('store' in options) && !/^(file|postgres|mysql|mongodb)/.test(`${Reflect.get(options, 'url')}`)
  const mode = batchLimit === undefined || !isRedis ? others : { ...others, batchLimit }
  return { ...mode, ...options }
}

/**
 * Disables local handoff, so that each claim has its own entry in the server's queue and FIFO order also holds between processes. For
 * tests of that queue that use several claims of one locksmith.
 */
export const NO_HANDOFF = Object.freeze({ handOverLimit: 0 })

/** The default handoff options, for tests of handoff that must not depend on the test mode. */
export const DEFAULT_HANDOFF = Object.freeze({ handOverLimit: 16, handOverMs: 50 })

/**
 * Returns the number of waiters that the server sees when each of `processes` has `claims` claims waiting for one lock.
 *
 * @param {number} processes
 * @param {number} claims
 */
export const expectedServerWaiters = (processes, claims) => (MODE_OPTIONS.handOverLimit === 0 ? processes * claims : processes)
