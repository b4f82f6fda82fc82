/** Tests `guard()` on MySQL or MongoDB with one library, at the default isolation level. */

import { beforeEach, expect, test } from 'vitest'
import type { guard as guardFunction } from '../../../src/fence/index.js'
import type { HeldLock, Locksmith } from '../../../src/index.js'
import { getRejection, waitForWaiters } from '../locksmiths.js'
import { until } from '../util/until.js'

/** A transaction on a database that has one counter. */
export interface CounterTransaction {
  readonly handle: object
  read(): Promise<number>
  write(amount: number): Promise<unknown>
}

export interface GuardSubject {
  readonly guard: typeof guardFunction
  create(): Locksmith
  /** Commits unless `work` rejects. Never retries. */
  transact<T>(work: (transaction: CounterTransaction) => Promise<T>): Promise<T>
  /** An object of the library that is not in a transaction. */
  readonly outside: object
}

export const CREATE_COUNTER = 'CREATE TABLE IF NOT EXISTS counter (id INT PRIMARY KEY, amount INT); REPLACE INTO counter VALUES (1, 0)'

export const toSqlCounter = (handle: object, query: (sql: string) => Promise<any>): CounterTransaction => ({
  handle,
  read: async () => (await query('SELECT amount FROM counter'))[0].amount,
  write: (amount) => query(`UPDATE counter SET amount = ${amount}`),
})

/** @param pool of `mysql2/promise` */
export const transactOnPool =
  (pool: any, toHandle = (connection: any) => connection): GuardSubject['transact'] =>
  async (work) => {
    const connection = await pool.getConnection()
    try {
      await connection.beginTransaction()
      const result = await work(toSqlCounter(toHandle(connection), async (sql) => (await connection.query(sql))[0]))
      await connection.commit()
      return result
    } finally {
      await connection.rollback()
      connection.release()
    }
  }

/** @param client a `MongoClient` or a Mongoose connection */
export const transactOnSession =
  (client: any, counter: any): GuardSubject['transact'] =>
  async (work) => {
    const session = await client.startSession()
    try {
      session.startTransaction()
      // Each write is a new document, so the server itself would not detect a lost update.
      const read = async () => (await counter.findOne({}, { session, sort: { _id: -1 } })).amount
      const result = await work({ handle: session, read, write: (amount) => counter.insertOne({ amount }, { session }) })
      await session.commitTransaction()
      return result
    } finally {
      await session.endSession()
    }
  }

let nameCount = 0

/** @param rejectsAfterLoss false if the first locksmith is of version 3, whose calls resolve after any loss */
export function testGuard(getSubject: () => GuardSubject, rejectsAfterLoss = true): void {
  let subject: GuardSubject
  let [a, b] = [] as unknown as [Locksmith, Locksmith]
  let name: string
  beforeEach(async () => {
    subject = getSubject()
    a = subject.create()
    b = subject.create()
    name = `it's guarded? ${nameCount++}`
    await subject.transact(({ write }) => write(0))
    // Unlike a lock request, `forceRelease()` does not wait for a driver that is slow to load.
    await b.using(`${name} first`, () => {})
    return () => Promise.all([a.close(), b.close()])
  })
  const increment = (locksmith: Locksmith, options = {}) =>
    locksmith.using(name, options, (lock) =>
      subject.transact(async ({ handle, read, write }) => {
        await write((await read()) + 1)
        await subject.guard(lock, handle)
      }),
    )
  const readAmount = () => subject.transact(({ read }) => read())

  test('loses no update of queued requests, whether the lock is around the transaction or inside it', async () => {
    const inside = (locksmith: Locksmith) =>
      subject.transact(async ({ handle, read, write }) => {
        await locksmith.using([name, `${name}b`], (lock) => subject.guard(lock, handle))
        await write((await read()) + 1)
      })
    await Promise.all([a, b, a, b].flatMap((locksmith) => [increment(locksmith), inside(locksmith)]))
    expect(await readAmount()).toBe(8)
  })

  test('rejects a holder that has not noticed its loss', async () => {
    const lock = await a.acquire(name)
    await b.forceRelease(name)
    await b.acquire(name)
    expect(await getRejection(subject.transact(({ handle }) => subject.guard(lock, handle)))).toMatchObject({ code: 'LOCK_LOST' })
  })

  const commitAndLose = async (lock: HeldLock) => {
    await subject.transact(({ handle }) => subject.guard(lock, handle))
    await b.forceRelease(name)
    await until(() => lock.state === 'lost')
    return 'committed'
  }

  test('lets using() resolve if the lock is lost after a guarded commit', async () => {
    expect(await a.using([name, `${name}b`], commitAndLose)).toBe('committed')
  })

  test.each([1, 2])('lets only the nested call resolve that has guarded, under an enclosing call for %i names', async (count) => {
    const names = [name, `${name}b`].slice(0, count)
    const outer = a.using(names, { reentrant: true }, async () => {
      expect(await a.using(name, { reentrant: true }, commitAndLose)).toBe('committed')
    })
    if (rejectsAfterLoss) expect(await getRejection(outer)).toMatchObject({ code: 'LOCK_LOST', key: names.join(', ') })
    else await expect(outer).resolves.toBeUndefined()
  })

  test('rejects a holder that has lost only one of its names', async () => {
    const lock = await a.acquire([`${name}a`, `${name}b`, `${name}c`])
    await b.forceRelease(`${name}b`)
    await b.acquire(`${name}b`)
    expect(await getRejection(subject.transact(({ handle }) => subject.guard(lock, handle)))).toMatchObject({ code: 'LOCK_LOST' })
  })

  test('grants the lock to nobody until the commit, and other locks meanwhile', async () => {
    const lock = await a.acquire(name)
    const [next] = await subject.transact(async ({ handle, write }) => {
      await subject.guard(lock, handle)
      await b.forceRelease(name)
      expect(await b.tryAcquire(name)).toBeNull()
      const waiting = increment(b)
      await waitForWaiters(a, name)
      expect(await Promise.all([' ', '!', 'z'].map((suffix) => b.tryAcquire(name + suffix)))).not.toContain(null)
      await write(10)
      return [waiting]
    })
    await next
    expect(await readAmount()).toBe(11)
  })

  test('grants none of the guarded names that are requested together, and all others', async () => {
    const names = Array.from({ length: 8 }, (_, i) => `${name} ${i}`)
    const guarded = names.slice(1, -1)
    await a.using(names, (lock) => subject.transact(({ handle }) => subject.guard(lock, handle)))
    await subject.transact(async ({ handle }) => {
      await a.using(guarded, (lock) => subject.guard(lock, handle))
      const locks = await Promise.all(names.map((each) => b.tryAcquire(each)))
      expect(names.filter((_, i) => locks[i] === null)).toEqual(guarded)
    })
  })

  test.each([false, true])('rejects a snapshot that predates the previous holder (reentrant: %s)', async (reentrant) => {
    const run = () =>
      subject.transact(async ({ handle, read, write }) => {
        const amount = await read()
        await increment(reentrant ? a : b, { reentrant })
        await a.using(name, { reentrant }, (lock) => subject.guard(lock, handle))
        await write(amount + 100)
      })
    // MongoDB reports a write conflict.
    expect((await getRejection(reentrant ? a.using(name, { reentrant }, run) : run())).code).toBeOneOf(['LOCK_LOST', 112])
    expect(await readAmount()).toBe(1)
  })

  test('rejects an object that is not in a transaction', async () => {
    const error = await getRejection(subject.guard(await a.acquire(name), subject.outside))
    expect(error).toMatchObject({ code: 'LOCK_OPTION', message: expect.stringContaining('open transaction') })
  })
}
