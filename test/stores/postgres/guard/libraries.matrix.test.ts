// Repeats test/stores/postgres/guard/guard.ci.test.ts with the clients of ORMs, including Prisma.

import { createRequire } from 'node:module'
import { beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import { createLocksmith, type HeldLock } from '../../../../src/index.js'
import { MemoryStore } from '../../../../src/memory.js'
import { createAppRole, LIBRARIES, useLibrary } from '../../../support/databases/libraries.js'
import { createPrisma8, installPrisma, installPrisma8, openPrisma, openPrisma8 } from '../../../support/databases/prisma.js'
import { getGuideSection } from '../../../support/guides.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/**
 * `guard()` in a transaction of each database library. The tests write the lock table directly, because its contents are the store's
 * concern.
 */

const ISOLATION = ['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE']
/** Characters that libraries treat specially in SQL strings. They must reach the server unchanged. */
const SPECIAL_NAME = `a'b"c\\d ? ?? \\? $1 :name é🔒`
const TABLE = '"public"."halocksmith"'

const postgres = usePostgres()
const toKey = (name: string): string => JSON.stringify(name).slice(1, -1)
const store = Object.assign(new MemoryStore(), { guardRow: (name: string) => ({ table: TABLE, key: toKey(name) }) })
const locksmith = createLocksmith({ store })

/** The token of each name's last grant. `query()` shows a larger one for a lock on several names. */
const grantedTokens = new Map<string, number>()
const acquire = store.acquire.bind(store)
store.acquire = async (request) => {
  const reply = await acquire(request)
  if (reply.status === 'granted') grantedTokens.set(request.name, reply.fencingToken)
  return reply
}

/** Writes the token row that a grant of each name would write. A positive `later` simulates a grant to a later holder. */
async function grant({ names }: HeldLock, later = 0): Promise<void> {
  for (const name of names) {
    const token = grantedTokens.get(name)! + later
    const row = `INSERT INTO halocksmith VALUES ($_$${toKey(name)}$_$, 1, ${token})`
    await postgres.run(`${row} ON CONFLICT (name, part) DO UPDATE SET number = excluded.number`)
  }
}

const WRITE = 'UPDATE stock SET amount = amount + 1'
const readAmount = async (): Promise<number> => Number((await postgres.run('SELECT amount FROM stock'))[0])
const countUnlockedRows = async () => (await postgres.run('SELECT 1 FROM halocksmith FOR UPDATE SKIP LOCKED')).length

beforeAll(async () => {
  if (postgres.port === 0) return
  await postgres.run(
    `CREATE TABLE halocksmith (name text COLLATE "C", part smallint, number bigint NOT NULL, state text, ends_ms float8, PRIMARY KEY (name, part))`,
    'CREATE TABLE stock (amount integer)',
  )
  // The privileges that the documentation requires.
  await createAppRole(postgres, 'SELECT, UPDATE ON halocksmith', 'ALL ON stock')
})
beforeEach(() => postgres.port && postgres.run('TRUNCATE stock, halocksmith', 'INSERT INTO stock VALUES (0)'))

const PRISMA_VERSIONS = [['Prisma 7', openPrisma, installPrisma] as const, ['Prisma 8', openPrisma8, installPrisma8] as const]

describe.each([...Object.entries(LIBRARIES), ...PRISMA_VERSIONS])('%s', (_, open, install?: () => Promise<string>) => {
  const library = useLibrary(postgres, open, install)

  test('commits for the current holder, and rejects for a stale one', async () => {
    await using lock = await locksmith.acquire([SPECIAL_NAME, 'b', 'a'])
    const write = () =>
      library.transact(async (transaction, run) => {
        await run(WRITE)
        expect(await countUnlockedRows()).toBe(3)
        await guard(lock, transaction)
        // The rows are locked, which blocks any other grant of these names.
        expect(await countUnlockedRows()).toBe(0)
      })
    await grant(lock)
    await write()
    expect(await readAmount()).toBe(1)
    await grant(lock, 1)
    await expect(write()).rejects.toMatchObject({ code: 'LOCK_LOST', key: lock.name })
    expect(await readAmount()).toBe(1)
  })

  test.each(ISOLATION)('in %s, detects a grant during the transaction', async (isolation) => {
    await using lock = await locksmith.acquire(SPECIAL_NAME)
    await grant(lock)
    const written = library.transact(async (transaction, run) => {
      await run(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
      await run(WRITE)
      await grant(lock, 1)
      await guard(lock, transaction)
    })
    await expect(written).rejects.toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('acquire the lock first') })
    expect(await readAmount()).toBe(0)
  })

  test('accepts a transaction that has not written anything', async () => {
    await using lock = await locksmith.acquire('a')
    await grant(lock)
    await library.transact((transaction) => guard(lock, transaction))
  })

  test('rejects an object that is not a transaction', async () => {
    await using lock = await locksmith.acquire('a')
    await grant(lock)
    for (const pool of library.pools) await expect(guard(lock, pool)).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'transaction' })
  })

  test('rejects a transaction that has ended', async () => {
    await using lock = await locksmith.acquire('a')
    await grant(lock)
    let finished: object = {}
    await library.transact(async (transaction, run) => {
      finished = transaction
      await run(WRITE)
    })
    await expect(guard(lock, finished)).rejects.toThrow()
  })

  test('rethrows database errors unchanged', async () => {
    await using lock = await locksmith.acquire('a')
    const errors: unknown[] = []
    const failed = library.transact(async (transaction, run) => {
      await run('SELECT 1 / 0').catch((error) => errors.push(error))
      await guard(lock, transaction).catch((error) => {
        errors.push(error)
        throw error
      })
    })
    await expect(failed).rejects.toThrow()
    expect(errors).toEqual([expect.any(Error), expect.objectContaining({ constructor: (errors[0] as object).constructor })])
  })
})

test("the manual's row for Prisma 8 guards the current holder, and rejects a stale one", { timeout: 300_000 }, async () => {
  const [, options, line] = /^\| Prisma 8.* \| `(.*)` \| `(.*)` \|$/m.exec(getGuideSection('orms', 'Libraries'))!
  await postgres.run('CREATE DATABASE prisma8')
  const url = postgres.server.url({ database: 'prisma8' })
  const db = createPrisma8(createRequire(await installPrisma8()), url)
  onTestFinished(() => db.close())
  const getOptions = () => new Function('process', `return ${options}`)({ env: { DATABASE_URL: url } })
  const transact = (lock: HeldLock) => new Function('db', 'guard', 'lock', `return ${line}`)(db, guard, lock)
  await using first = createLocksmith(getOptions())
  await using second = createLocksmith(getOptions())

  const stale = await first.acquire('stock:7')
  await transact(stale)
  await second.forceRelease('stock:7')
  await second.using('stock:7', transact)
  await expect(transact(stale)).rejects.toMatchObject({ code: 'LOCK_LOST' })
})
