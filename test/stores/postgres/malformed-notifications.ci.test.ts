import pg from 'pg'
import { expect, onTestFinished, test, vi } from 'vitest'
import { useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { usePostgres } from '../../support/servers/postgres.js'

const postgres = usePostgres()
const createLocksmith = useLocksmiths()

test('a waiter ignores malformed notifications, and gets the lock after its release', async () => {
  const onCrash = vi.fn()
  process.on('uncaughtExceptionMonitor', onCrash)
  onTestFinished(() => void process.off('uncaughtExceptionMonitor', onCrash))
  const options = { url: (await postgres.createDatabase()).url(), postgres: { table: 'public.locks' } }
  const [holder, waiter] = [createLocksmith(options), createLocksmith(options)]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await waitForWaiters(holder, 'k')

  const client = new pg.Client(options.url)
  await client.connect()
  onTestFinished(() => client.end())
  const { rows } = await client.query('SELECT * FROM public.locks')
  const claims = [...JSON.stringify(rows).matchAll(/([\w-]{22})\.\w+/g)]
  expect(new Set(claims.map(([, session]) => session)).size).toBe(2)
  for (const [id, session] of claims) {
    const wrongShapes = [
      null,
      { is: 'changed' },
      { is: 'granted', id },
      { is: 'granted', id, grant: {} },
      { is: 'holders', id, sessions: 1 },
    ]
    for (const payload of ['test', ...wrongShapes.map((shape) => JSON.stringify(shape))])
      await client.query('SELECT pg_notify($1, $2)', [`halocksmith_${session}`, payload])
  }

  expect(await lock.release()).toEqual({ released: true })
  expect((await waiting).fencingToken).toBeGreaterThan(lock.fencingToken)
  expect(onCrash).not.toHaveBeenCalled()
})
