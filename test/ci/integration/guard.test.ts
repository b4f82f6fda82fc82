import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import type { LockStore } from '../../../src/store/index.js'
import { openPostgres } from '../../../src/store/postgres/open.js'
import { resolvePostgres } from '../../../src/store/postgres/options.js'
import { addUser, LIBRARIES, useLibrary } from '../../support/databases/libraries.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { until } from '../../support/util/until.js'

/** Locks and data in one database: what is committed, and who is granted a lock meanwhile. Each locksmith is another process to the others. */

const postgres = usePostgres()
const library = useLibrary(postgres, LIBRARIES.pg!)

const prefix = 'shop:'
const open: { close(): Promise<void> }[] = []
function makeLocksmith(options: LocksmithOptions = { client: library.pools[0]!, prefix }): Locksmith {
  const locksmith = createLocksmith(options)
  open.unshift(locksmith)
  return locksmith
}

/** As a process is that was stopped: it hears nothing, and learns nothing. */
function makeDeaf(): Locksmith {
  const store = openPostgres(resolvePostgres({ client: library.pools[0] }, {}, prefix))
  open.push(store)
  const still = { listen: async () => async () => {}, renew: () => new Promise(() => {}) }
  const get = (_: LockStore, member: string): unknown => {
    const value = Reflect.get(member in still ? still : store, member)
    return typeof value === 'function' ? value.bind(store) : value
  }
  return makeLocksmith({ store: new Proxy(store, { get } as ProxyHandler<LockStore>) })
}

beforeAll(async () => {
  if (postgres.port === 0) return
  await postgres.run('CREATE TABLE stock (amount integer)')
  await addUser(postgres, 'ALL ON stock', 'CREATE ON SCHEMA public')
})
beforeEach(() => postgres.port && postgres.run('TRUNCATE stock', 'INSERT INTO stock VALUES (0)'))
afterEach(async () => {
  for (const one of open.splice(0)) await one.close()
})
const amount = async (): Promise<number> => Number((await postgres.run('SELECT amount FROM stock'))[0])

/** Writes under a lock. `before` is done between the write and the check, `after` between the check and the commit. */
const write = (lock: HeldLock, { isolation = 'READ COMMITTED', before = async () => {}, after = async () => {} } = {}): Promise<void> =>
  library.transact(async (transaction, run) => {
    await run(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
    await run('UPDATE stock SET amount = amount + 1')
    await before()
    await guard(lock, transaction)
    await after()
  })

let count = 0
const fresh = () => `stock:${count++}`

describe.each(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])('in %s', (isolation) => {
  test('what is done to the lock meanwhile does not matter while it is held', async () => {
    const [one, other, name] = [makeLocksmith(), makeLocksmith(), fresh()]
    const lock = await one.acquire(name)
    let next: Promise<HeldLock> | undefined
    const before = async () => {
      await lock.extend()
      next = other.acquire(name)
      await until(async () => (await one.query({ name })).pending.length === 1)
      await lock.extend()
    }
    await write(lock, { isolation, before })
    expect(await amount()).toBe(1)
    await lock.release()
    await write((await next)!, { isolation })
    expect(await amount()).toBe(2)
  })

  test('nobody is granted the lock between the check and the commit', async () => {
    const [one, other, name] = [makeLocksmith(), makeLocksmith(), fresh()]
    const lock = await one.acquire(name)
    let next: Promise<HeldLock> | undefined
    const after = async () => {
      expect(await other.forceRelease(name)).toBe(1)
      expect(await other.tryAcquire(name)).toBeNull()
      // No other lock waits for the commit.
      await other.using([fresh(), fresh()], () => {})
      next = other.acquire(name)
    }
    await write(lock, { isolation, after })
    expect(await amount()).toBe(1)
    await (await next)!.release()
  })

  test('a holder that does not know of its loss commits nothing', async () => {
    const [one, other, name] = [makeDeaf(), makeLocksmith(), fresh()]
    const lock = await one.acquire(name)
    await write(lock, { isolation })
    const steal = async () => {
      await other.forceRelease(name)
      await other.acquire(name)
    }
    await expect(write(lock, { isolation, before: steal })).rejects.toMatchObject({ code: 'LOCK_LOST', key: name })
    expect(lock.state).toBe('held')
    await expect(write(lock, { isolation })).rejects.toMatchObject({ code: 'LOCK_LOST', key: name })
    expect(await amount()).toBe(1)
  })
})

test('locks that are handed on inside a process', async () => {
  const [one, other, name] = [makeLocksmith(), makeLocksmith(), fresh()]
  const first = await one.acquire(name)
  const waiting = [one.acquire(name), one.acquire(name)]
  await first.release()
  const second = await waiting[0]!
  await write(second)
  await expect(write(first)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  const granted = () => postgres.run(`SELECT number FROM halocksmith WHERE part = 1 AND name = '${prefix}${name}'`)
  // The first lock was not guarded, so it was handed off without the server.
  expect(await granted()).toEqual([`${first.fencingToken}`])
  await second.release()
  const third = await waiting[1]!
  await write(third)
  expect(await amount()).toBe(2)
  expect(await granted()).toEqual([`${third.fencingToken}`])
  await third.release()
  await (await other.acquire(name)).release()
  await expect(write(third)).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('of several names each is checked, and kept', async () => {
  const [one, other] = [makeDeaf(), makeLocksmith()]
  const names = [fresh(), fresh(), fresh()]
  const lock = await one.acquire(names)
  const after = async () => {
    for (const name of names) {
      await other.forceRelease(name)
      expect(await other.tryAcquire(name)).toBeNull()
    }
  }
  await write(lock, { after })
  await other.acquire(names[1]!)
  await expect(write(lock)).rejects.toMatchObject({ code: 'LOCK_LOST', key: names.join(', ') })
  expect(await amount()).toBe(1)
})

test('for readers, and a writer that became one, there was no writer since', async () => {
  const [one, other, name] = [makeDeaf(), makeLocksmith(), fresh()]
  const writer = await one.readWriteLock(name).write.acquire()
  await write(writer)
  await writer.downgrade()
  const reader = await other.readWriteLock(name).read.acquire()
  await write(writer)
  await write(reader)
  await reader.release()
  await write(writer)
  expect(await amount()).toBe(4)
  await other.forceRelease(name)
  await other.readWriteLock(name).write.acquire()
  await expect(write(writer)).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('a lock that another process has taken over', async () => {
  const [one, other] = [makeLocksmith(), makeLocksmith()]
  const lock = await one.acquire([fresh(), fresh()])
  const restored = await other.restore(lock.serialize())
  await write(restored)
  await restored.release()
  await expect(write(restored)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await amount()).toBe(1)
})

test('a lease that has ended', async () => {
  const [one, other, name] = [makeLocksmith(), makeLocksmith(), fresh()]
  const lock = await one.acquire(name, { ttlMs: 200, autoExtend: false })
  await (await other.acquire(name)).release()
  await expect(write(lock)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await amount()).toBe(0)
})
