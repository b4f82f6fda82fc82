import { describe, expect, test } from 'vitest'
import { requirePostgres, requireRedis } from './required-servers.js'
import { DATES, useActionWorker } from './workerd.js'

const TERMINATE_BACKENDS = `SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity
  WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`

/** Each driver, with both ends of the range of compatibility dates. */
const SETUPS = DATES.flatMap((date) => ['redis', 'pg', 'postgres', 'postgres-3'].map((store) => ({ store, date })))

/** Declares the tests of locking in Cloudflare Workers. CI has Redis and `pg` with the latest date, and the matrix the other set-ups. */
export function testCloudflare(tier: 'ci' | 'matrix'): void {
  const [redis, postgres] = [requireRedis(), requirePostgres()]
  const setups = SETUPS.filter(({ store, date }) => (date === DATES.at(-1) && !store.startsWith('postgres') ? 'ci' : 'matrix') === tier)

  describe.each(setups)('$store with the date $date', ({ store, date }) => {
    const { worker, call } = useActionWorker(store, store === 'redis' ? redis : postgres, date)
    const closeConnections = () => (store === 'redis' ? redis.killClients() : postgres.server.query(TERMINATE_BACKENDS))

    describe.each([
      ['request', ''],
      ['object', '?object=a'],
    ])('and one locksmith per %s', (scope, query) => {
      const name = `${store}:${date}:${scope}`
      const callConcurrently = (path: string) => Promise.all(Array.from({ length: 6 }, () => call(path + query)))

      test('admits one holder at a time', async () => {
        expect(new Set(await callConcurrently(`/increment/${name}`)).size).toBe(6)
      })

      test('shares the result of once()', async () => {
        expect(new Set(await callConcurrently(`/once/once:${name}`)).size).toBe(1)
      })

      test('transfers a lock to another request', async () => {
        const serialized = await call(`/serialize/transfer:${name}${query}`)
        expect(await call(`/restore/${encodeURIComponent(serialized)}`)).toEqual({ released: true })
      })

      test('reports a forced release', async () => {
        const holding = call(`/hold/${name}${query}`)
        await call(`/whenHeld/${name}`)
        expect(await call(`/forceRelease/${name}`)).toBe(1)
        expect(await holding).toBe('LOCK_LOST')
      })

      test('keeps renewing after a lost connection, and after a shorter request has noticed a clock step', async () => {
        const holding = call(`/hold/${name}${query}`)
        await call(`/whenHeld/${name}`)
        await closeConnections()
        await call(`/stepClock/other:${name}`)
        await call(`/outlastLease/${name}`)
        expect(await call(`/isFree/${name}`)).toBe(false)
        await call(`/finish/${name}`)
        expect(await holding).toBe('kept')
        expect(worker.output).not.toContain('Illegal invocation')
      })
    })
  })
}
