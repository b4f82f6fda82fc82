// @ts-check
/**
 * A minimal replacement for the library, used to test the harness itself. With `exclusive: false` it grants every request, and with
 * `tokens: 'falling'` its tokens decrease. The harness must detect both.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { BareRedis } from '../../../../scripts/servers/bare-redis.mjs'

const ACQUIRE = `
  if redis.call('EXISTS', KEYS[1]) == 1 then return nil end
  local token = redis.call('INCRBY', KEYS[2], ARGV[1])
  if ARGV[2] == 'exclusive' then redis.call('SET', KEYS[1], token, 'PX', ARGV[3]) end
  return token`
const RELEASE = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0`

/** @param {{ port: number, exclusive?: boolean, tokens?: 'growing' | 'falling' }} options */
export function createLocksmith({ port, exclusive = true, tokens = 'growing' }) {
  const connection = BareRedis.connect({ port })

  /**
   * @param {string} name
   * @param {{ ttlMs?: number, signal?: AbortSignal }} [options]
   */
  async function tryAcquire(name, { ttlMs = 10_000 } = {}) {
    const redis = await connection
    const key = `trial:${name}`
    const mode = exclusive ? 'exclusive' : 'open'
    const fencingToken = await redis.command('EVAL', ACQUIRE, 2, key, `${key}:token`, tokens === 'growing' ? 1 : -1, mode, ttlMs)
    if (fencingToken === null) return null
    const expiresAtMs = performance.now() + ttlMs
    const controller = new AbortController()
    const timer = setTimeout(() => controller.abort(Object.assign(new Error('the lease ended'), { code: 'LOCK_LOST' })), ttlMs).unref()
    return {
      name,
      names: [name],
      fencingToken,
      signal: controller.signal,
      get state() {
        // The timer can fire shortly before `performance.now()` reaches the deadline.
        return controller.signal.aborted || performance.now() >= expiresAtMs ? 'lost' : 'held'
      },
      get remainingMs() {
        return Math.max(0, expiresAtMs - performance.now())
      },
      assertHeld() {
        if (this.state === 'lost') throw Object.assign(new Error('the lease ended'), { code: 'LOCK_LOST' })
      },
      async release() {
        clearTimeout(timer)
        const released = (await redis.command('EVAL', RELEASE, 1, key, fencingToken)) === 1
        return released ? { released } : { released, reason: 'lost' }
      },
    }
  }

  return {
    tryAcquire,
    /**
     * @param {string} name
     * @param {{ ttlMs?: number, signal?: AbortSignal }} [options]
     */
    async acquire(name, options) {
      for (;;) {
        const lock = await tryAcquire(name, options)
        if (lock) return lock
        options?.signal?.throwIfAborted()
        await delay(1, undefined, options?.signal && { signal: options.signal }).catch(() => options?.signal?.throwIfAborted())
      }
    },
    close: async () => (await connection).close(),
  }
}
