import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith, type HeldLock } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { addUser, LIBRARIES, useLibrary } from '../../support/databases/libraries.js'
import { installPrisma, openPrisma } from '../../support/databases/prisma.js'
import { usePostgres } from '../../support/servers/postgres.js'

/** The check in a transaction of each library. The table is written by hand: what stands in it is the business of the store. */

const ISOLATION = ['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE']
/** Whatever a library does with a text of its own, these come to the server as they are. */
const ODD = `a'b"c\\d ? ?? \\? $1 :name é🔒`
const TABLE = '"public"."halocksmith"'

const postgres = usePostgres()
const keyOf = (name: string): string => JSON.stringify(name).slice(1, -1)
const store = Object.assign(new MemoryStore(), { guardRow: (name: string) => ({ table: TABLE, key: keyOf(name) }) })
const locksmith = createLocksmith({ store })

/** What a grant of each name writes, as it changes hands: to the holder, or to one who comes `later`. */
async function grant({ names }: HeldLock, later = 0): Promise<void> {
  for (const name of names) {
    const token = (await store.query({ name })).held[0]!.fencingToken + later
    const row = `INSERT INTO halocksmith VALUES ($_$${keyOf(name)}$_$, 1, ${token})`
    await postgres.run(`${row} ON CONFLICT (name, part) DO UPDATE SET number = excluded.number`)
  }
}

const WRITE = 'UPDATE stock SET amount = amount + 1'
const amount = async (): Promise<number> => Number((await postgres.run('SELECT amount FROM stock'))[0])

beforeAll(async () => {
  if (postgres.port === 0) return
  await postgres.run(
    `CREATE TABLE halocksmith (name text COLLATE "C", part smallint, number bigint NOT NULL, state text, ends_ms float8, PRIMARY KEY (name, part))`,
    'CREATE TABLE stock (amount integer)',
  )
  // What the documentation asks for.
  await addUser(postgres, 'SELECT, UPDATE ON halocksmith', 'ALL ON stock')
})
beforeEach(() => postgres.port && postgres.run('TRUNCATE stock, halocksmith', 'INSERT INTO stock VALUES (0)'))

describe.each([...Object.entries(LIBRARIES), ['Prisma', openPrisma, installPrisma] as const])(
  '%s',
  (_, open, install?: () => Promise<string>) => {
    const library = useLibrary(postgres, open, install)

    test('a holder writes, and a late one does not', async () => {
      await using lock = await locksmith.acquire([ODD, 'b', 'a'])
      const write = () =>
        library.transact(async (transaction, run) => {
          await run(WRITE)
          await guard(lock, transaction)
          // Whoever wants to grant the name finds the row locked.
          expect(await postgres.run('SELECT FROM halocksmith FOR UPDATE SKIP LOCKED')).toEqual([])
        })
      await grant(lock)
      await write()
      expect(await amount()).toBe(1)
      await grant(lock, 1)
      await expect(write()).rejects.toMatchObject({ code: 'LOCK_LOST', key: lock.name })
      expect(await amount()).toBe(1)
    })

    test.each(ISOLATION)('in %s, a grant in the midst of the transaction is noticed', async (isolation) => {
      await using lock = await locksmith.acquire(ODD)
      await grant(lock)
      const written = library.transact(async (transaction, run) => {
        await run(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
        await run(WRITE)
        await grant(lock, 1)
        await guard(lock, transaction)
      })
      await expect(written).rejects.toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('must begin afterwards') })
      expect(await amount()).toBe(0)
    })

    test('a transaction that has written nothing is one too', async () => {
      await using lock = await locksmith.acquire('a')
      await grant(lock)
      await library.transact((transaction) => guard(lock, transaction))
    })

    test('what is no transaction is refused', async () => {
      await using lock = await locksmith.acquire('a')
      await grant(lock)
      for (const pool of library.pools)
        await expect(guard(lock, pool)).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'transaction' })
    })

    test('a transaction that is over is refused', async () => {
      await using lock = await locksmith.acquire('a')
      await grant(lock)
      let over: object = {}
      await library.transact(async (transaction, run) => {
        over = transaction
        await run(WRITE)
      })
      await expect(guard(lock, over)).rejects.toThrow()
    })

    test("the database's own errors are passed on", async () => {
      await using lock = await locksmith.acquire('a')
      const seen: unknown[] = []
      const failed = library.transact(async (transaction, run) => {
        await run('SELECT 1 / 0').catch((error) => seen.push(error))
        await guard(lock, transaction).catch((error) => {
          seen.push(error)
          throw error
        })
      })
      await expect(failed).rejects.toThrow()
      expect(seen).toEqual([expect.any(Error), expect.objectContaining({ constructor: (seen[0] as object).constructor })])
    })
  },
)
