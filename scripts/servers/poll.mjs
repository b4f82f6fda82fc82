// @ts-check
/** Waits for a server to reach a state. */
import { setTimeout as delay } from 'node:timers/promises'

const POLL_MS = 20

/**
 * Resolves with the first truthy result of `check`. Errors are retried; the last error becomes the `cause` of the timeout error.
 *
 * @template T
 * @param {string} description
 * @param {() => Promise<T>} check
 * @returns {Promise<Exclude<T, false | undefined>>}
 */
export async function poll(description, check, timeoutMs = 20_000) {
  const deadlineMs = performance.now() + timeoutMs
  /** @type {unknown} */
  let lastError
  for (;;) {
    const result = await check().catch((error) => void (lastError = error))
    if (result) return /** @type {Exclude<T, false | undefined>} */ (result)
    if (performance.now() > deadlineMs) throw new Error(`timed out after ${timeoutMs} ms: ${description}`, { cause: lastError })
    await delay(POLL_MS)
  }
}
