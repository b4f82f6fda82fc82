// @ts-check
/** Waits for a server to reach a state. */
import { setTimeout as delay } from 'node:timers/promises'

const POLL_MS = 20

/**
 * Resolves to the first truthy result of `look`. An error counts as "not yet"; the last one is the cause of the timeout.
 *
 * @template T
 * @param {string} what
 * @param {() => Promise<T>} look
 * @returns {Promise<Exclude<T, false | undefined>>}
 */
export async function poll(what, look, timeoutMs = 20_000) {
  const deadlineMs = performance.now() + timeoutMs
  /** @type {unknown} */
  let problem
  for (;;) {
    const found = await look().catch((error) => void (problem = error))
    if (found) return /** @type {Exclude<T, false | undefined>} */ (found)
    if (performance.now() > deadlineMs) throw new Error(`not within ${timeoutMs} ms: ${what}`, { cause: problem })
    await delay(POLL_MS)
  }
}
