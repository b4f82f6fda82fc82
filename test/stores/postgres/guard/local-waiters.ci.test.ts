import type pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import type { HeldLock, Locksmith } from '../../../../src/index.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** A guarded transaction excludes waiters of the same process until it ends, even if the lock is released first. */

const postgres = usePostgres()
const makeLocksmith = useLocksmiths()
const WRITERS = 4

async function connect(): Promise<pg.Client> {
  const client = await postgres.server.connect()
  onTestFinished(() => client.end())
  return client
}

type Section = (work: (lock: HeldLock) => Promise<void>) => Promise<unknown>

/** Increments a counter in concurrent transactions, each of which commits after its callback has returned. Resolves to the counter. */
async function increment(section: Section, check = guard): Promise<number> {
  const [main, ...clients] = (await Promise.all(Array.from({ length: WRITERS + 1 }, connect))) as [pg.Client, ...pg.Client[]]
  await main.query('DROP TABLE IF EXISTS counter; CREATE TABLE counter AS SELECT 0 AS n')
  const read = async (client: pg.Client): Promise<number> => (await client.query('SELECT n FROM counter')).rows[0].n
  await Promise.all(
    clients.map(async (client) => {
      await section(async (lock) => {
        await client.query('BEGIN')
        await client.query('UPDATE counter SET n = $1', [(await read(client)) + 1])
        await check(lock, client)
      })
      // A slow commit. A waiter admitted during it would read the old value.
      await client.query('SELECT pg_sleep(0.03); COMMIT')
    }),
  )
  return read(main)
}

describe('no update is lost', () => {
  test.each<[string, (locksmith: Locksmith) => Section]>([
    ['using', (locksmith) => (work) => locksmith.using('k', work)],
    ['several names', (locksmith) => (work) => locksmith.using(['k', 'l'], work)],
    ['writers', (locksmith) => (work) => locksmith.readWriteLock('k').write.using(work)],
    ['a semaphore with limit 1', (locksmith) => (work) => locksmith.semaphore('k', 1).using(work)],
    ['lead', (locksmith) => (work) => locksmith.lead('k', work)],
    [
      'a nested lock',
      (locksmith) => (work) => locksmith.using('k', { reentrant: true }, () => locksmith.using('k', { reentrant: true }, work)),
    ],
    [
      'a restored lock',
      (locksmith) => async (work) => {
        const restored = await locksmith.restore((await locksmith.acquire('k')).serialize())
        await work(restored)
        await restored.release()
      },
    ],
  ])('with %s', async (_, createSection) => {
    expect(await increment(createSection(makeLocksmith({ url: postgres.url })))).toBe(WRITERS)
  })

  test('with concurrent calls inside one reentrant callback', async () => {
    const locksmith = makeLocksmith({ url: postgres.url })
    const section: Section = (work) => locksmith.using('k', { reentrant: true }, work)
    expect(await locksmith.using('k', { reentrant: true }, () => increment(section))).toBe(WRITERS)
  })

  describe('with 3.5.3 also installed', () => {
    test('when its guard() receives a lock of the current version', async () => {
      const locksmith = makeLocksmith({ url: postgres.url })
      expect(await increment((work) => locksmith.using('k', work), requireRelease(V3_5_3, 'fence').guard)).toBe(WRITERS)
    })

    test('when its lock is passed to the current guard()', async () => {
      const locksmith = requireRelease(V3_5_3, '.').createLocksmith({ url: postgres.url })
      onTestFinished(() => locksmith.close())
      expect(await increment((work) => locksmith.using('k', work))).toBe(WRITERS)
    })
  })
})

test('a guard() that reaches the database after the next grant rejects', async () => {
  const [locksmith, client] = [makeLocksmith({ url: postgres.url }), await connect()]
  const lock = await locksmith.acquire('k')
  const next = locksmith.acquire('k')
  await client.query('BEGIN')
  const guarding = guard(lock, { query: (text: string, values: string[]) => next.then(() => client.query(text, values)) })
  await Promise.all([lock.release(), expect(guarding).rejects.toMatchObject({ code: 'LOCK_LOST' })])
  await expect(guard(lock, client)).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('a nested guard() that is not awaited rejects', async () => {
  const [locksmith, client] = [makeLocksmith({ url: postgres.url }), await connect()]
  await locksmith.using('k', { reentrant: true }, async () => {
    await client.query('BEGIN')
    const { guarding } = await locksmith.using('k', { reentrant: true }, (lock) => ({ guarding: guard(lock, client) }))
    await expect(guarding).rejects.toMatchObject({ code: 'LOCK_LOST' })
    await client.query('ROLLBACK')
  })
})

test('nested calls that wait for a commit honor waitMs, and later ones do not wait', async () => {
  const [locksmith, client] = [makeLocksmith({ url: postgres.url }), await connect()]
  await locksmith.using('k', { reentrant: true }, async () => {
    await client.query('BEGIN')
    const first = locksmith.using('k', { reentrant: true }, (lock) => guard(lock, client))
    const second = locksmith.using('k', { reentrant: true, waitMs: 100 }, () => {})
    await Promise.all([first, expect(second).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' })])
    await locksmith.using('k', { reentrant: true, waitMs: 0 }, (lock) => guard(lock, client))
    await client.query('COMMIT')
  })
})

test('admits a reader after a downgrade only once the writer has committed', async () => {
  const [locksmith, client, other] = [makeLocksmith({ url: postgres.url }), await connect(), await connect()]
  await client.query('CREATE TABLE page AS SELECT 0 AS n')
  const { read, write } = locksmith.readWriteLock('page')
  const writer = await write.acquire()
  const reading = read.using(() => other.query('SELECT n FROM page'))
  await waitForWaiters(locksmith, 'page')
  await client.query('BEGIN; UPDATE page SET n = 1')
  await guard(writer, client)
  await Promise.all([writer.downgrade(), client.query('SELECT pg_sleep(0.1); COMMIT')])
  expect((await reading).rows).toEqual([{ n: 1 }])
})

test('does not hand a force-released lock off to a local waiter', async () => {
  const [locksmith, other] = [makeLocksmith({ url: postgres.url }), makeLocksmith({ url: postgres.url })]
  const lock = await locksmith.acquire('forced')
  const next = locksmith.acquire('forced')
  await waitForWaiters(locksmith, 'forced')
  const first = other.acquire('forced', { priority: 1 })
  await waitForWaiters(locksmith, 'forced', 2)
  await locksmith.forceRelease('forced')
  expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
  await (await first).release()
  await (await next).release()
})
