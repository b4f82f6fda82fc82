/**
 * Confines a locksmith in Cloudflare Workers to the request or Durable Object that created it. One timer renews all leases of a locksmith,
 * and workerd cancels it when its request ends. Another request would then lose its lock, and its signal would not abort.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { LockOptionError } from '../errors.js'
import { IS_WORKERD } from '../util/runtime.js'
import { clearTimeout, setTimeout } from '../util/time/native-timers.js'

const REMEDY = 'Create a locksmith for each request, inside the handler, or for each Durable Object, in its constructor'

const noop = () => {}

/**
 * Returns a function that throws a LockOptionError if another request calls it. Returns undefined in all other runtimes.
 *
 * @throws LockOptionError if there is no current request
 */
export function createRequestCheck(): (() => void) | undefined {
  if (!IS_WORKERD) return undefined
  try {
    // workerd allows timers only during a request.
    clearTimeout(setTimeout(noop, 0))
  } catch (cause) {
    throw new LockOptionError('locksmith', 'global scope', `cannot be created at module level in Cloudflare Workers. ${REMEDY}`, { cause })
  }
  // workerd binds a snapshot to the same owner as timers and sockets.
  const runInRequest = AsyncLocalStorage.snapshot()
  return () => {
    try {
      runInRequest(noop)
    } catch {
      throw new LockOptionError(
        'locksmith',
        'another request',
        `and its locks cannot be shared between requests in Cloudflare Workers. ${REMEDY}`,
      )
    }
  }
}
