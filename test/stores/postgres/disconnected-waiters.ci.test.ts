import pg from 'pg'
import { expect, test } from 'vitest'
import type { LockStore } from '../../../src/store/store.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { createRoleWithDatabase } from '../../support/servers/postgres-role.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { createRequest, expectGrant, openPostgres, TTL_MS } from '../../support/store/claims.js'
import { until } from '../../support/util/until.js'

/** Waiters whose connections have closed are skipped. */

const postgres = usePostgres()

const getHolder = async (store: LockStore) => (await store.query({ name: 'k' })).held[0]

async function waitForKeys(count: number): Promise<void> {
  await until(async () => (await postgres.server.query("SELECT 1 FROM pg_locks WHERE locktype = 'advisory'")).length === count)
}

/** Opens one store for each URL. The first holds the lock as `a.1`, and the others wait as `b.1` and `c.1`. */
async function createQueue(url: string, firstWaiterUrl = url, holderUrl = url) {
  const [a, b, c] = [openPostgres(holderUrl), openPostgres(firstWaiterUrl), openPostgres(url)]
  await expectGrant(a, 'a.1')
  await b.acquire(createRequest('b.1'))
  await c.acquire(createRequest('c.1'))
  return { a, b, c }
}

test('skips disconnected waiters, even if the row is cached, and gives the full lease to a connected one', async () => {
  const { a, b } = await createQueue((await postgres.createDatabase()).url())
  await b.acquire(createRequest('b.2', { priority: 1 }))
  for (let i = 0; i < 2; i++) await a.forget?.('k')
  await b.close()
  await waitForKeys(2)
  await a.release('k', 'a.1')
  const holder = await getHolder(a)
  expect(holder?.id).toBe('c.1')
  expect(holder?.expiresInMs).toBeGreaterThan(TTL_MS / 2)
})

test('gives only the claim window to a connected waiter without a recent request', async () => {
  const store = openPostgres((await postgres.createDatabase()).url(), 5_000)
  await expectGrant(store, 'a.1')
  await store.acquire(createRequest('a.2'))
  await until(async () => (await store.query({})).pending.some(({ ageMs }) => ageMs > 300))
  // Updates the estimate of the server's time.
  await store.forget?.('k')
  await store.release('k', 'a.1')
  expect((await getHolder(store))?.expiresInMs).toBeLessThan(TTL_MS / 2)
})

test('keeps the lock of a disconnected holder that was a waiter', async () => {
  const { a, b, c } = await createQueue((await postgres.createDatabase()).url())
  await a.release('k', 'a.1')
  await b.close()
  await waitForKeys(2)
  expect(await c.acquire(createRequest('c.1'))).toMatchObject({ status: 'waiting' })
})

test.each(['has reconnected', 'lost its connection together with the holder'])('keeps the turn of a waiter that %s', async (kind) => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const proxyUrl = database.url({ port: proxy.port })
  const isAlone = kind === 'has reconnected'
  const { a, b } = await createQueue(database.url(), proxyUrl, isAlone ? undefined : proxyUrl)
  proxy.resetConnections()
  await waitForKeys(isAlone ? 2 : 1)
  if (isAlone) await b.acquire(createRequest('b.1'))
  await a.release('k', 'a.1')
  expect((await getHolder(a))?.id).toBe('b.1')
})

test.each([
  ['pg_try_advisory_lock', 'before'],
  ['pg_try_advisory_xact_lock_shared', 'before'],
  ['pg_try_advisory_xact_lock_shared', 'after'],
])('falls back to the claim window if %s is revoked %s connecting', async (name, when) => {
  const url = await createRoleWithDatabase(postgres)
  const revoke = async () => {
    const adminUrl = Object.assign(new URL((await postgres.createDatabase()).url()), { pathname: new URL(url).pathname })
    const admin = new pg.Client(adminUrl.href)
    await admin.connect()
    await admin.query(`REVOKE EXECUTE ON FUNCTION ${name}(bigint) FROM PUBLIC`).finally(() => admin.end())
  }
  if (when === 'before') await revoke()
  const { a } = await createQueue(url)
  if (when === 'after') await revoke()
  await a.release('k', 'a.1')
  const holder = await getHolder(a)
  expect(holder?.id).toBe('b.1')
  expect(holder?.expiresInMs).toBeLessThan(TTL_MS / 2)
})
