import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../../../src/index.js'
import type { LockStore } from '../../../../src/store/index.js'
import { openPostgresStore } from '../../../../src/store/postgres/open.js'
import { resolvePostgresOptions } from '../../../../src/store/postgres/options.js'
import { processWarnings } from '../../../../src/warnings.js'
import { createAppRole, LIBRARIES, useLibrary } from '../../../support/databases/libraries.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { until } from '../../../support/util/until.js'

/**
 * Locks and data in one database: which transactions commit, and who can acquire the lock meanwhile. Each locksmith acts as a separate
 * process.
 */

const postgres = usePostgres()
const library = useLibrary(postgres, LIBRARIES.pg!)

const prefix = 'shop:'
const resources: { close(): Promise<void> }[] = []
function makeLocksmith(options: LocksmithOptions = { client: library.pools[0]!, prefix }): Locksmith {
  const locksmith = createLocksmith(options)
  resources.unshift(locksmith)
  return locksmith
}

/** Simulates a stopped process: the locksmith receives no notifications and no replies to renewals. */
function createStalledLocksmith(): Locksmith {
  const store = openPostgresStore(resolvePostgresOptions({ client: library.pools[0] }, {}, prefix, processWarnings))
  resources.push(store)
  // A lock on several names is acquired only after a renewal has confirmed its token.
  const renew: LockStore['renew'] = async (name, id, ttlMs, holder) => {
    const reply = holder && (await store.renew(name, id, ttlMs, holder))
    return reply?.status === 'held' ? reply : new Promise(() => {})
  }
  const overrides = { listen: async () => async () => {}, renew }
  const get = (_: LockStore, member: string): unknown => {
    const value = Reflect.get(member in overrides ? overrides : store, member)
    return typeof value === 'function' ? value.bind(store) : value
  }
  return makeLocksmith({ store: new Proxy(store, { get } as ProxyHandler<LockStore>) })
}

beforeAll(async () => {
  if (postgres.port === 0) return
  await postgres.run('CREATE TABLE stock (amount integer)')
  await createAppRole(postgres, 'ALL ON stock', 'CREATE ON SCHEMA public')
})
beforeEach(() => postgres.port && postgres.run('TRUNCATE stock', 'INSERT INTO stock VALUES (0)'))
afterEach(async () => {
  for (const resource of resources.splice(0)) await resource.close()
})
const readAmount = async (): Promise<number> => Number((await postgres.run('SELECT amount FROM stock'))[0])

/** Writes under a lock. `before` runs between the write and `guard()`, `after` between `guard()` and the commit. */
const write = (lock: HeldLock, { isolation = 'READ COMMITTED', before = async () => {}, after = async () => {} } = {}): Promise<void> =>
  library.transact(async (transaction, run) => {
    await run(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
    await run('UPDATE stock SET amount = amount + 1')
    await before()
    await guard(lock, transaction)
    await after()
  })

let count = 0
const uniqueName = () => `stock:${count++}`

describe.each(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])('in %s', (isolation) => {
  test('renewals and new waiters do not affect the transaction while the lock is held', async () => {
    const [locksmith, other, name] = [makeLocksmith(), makeLocksmith(), uniqueName()]
    const lock = await locksmith.acquire(name)
    let next: Promise<HeldLock> | undefined
    const before = async () => {
      await lock.extend()
      next = other.acquire(name)
      await until(async () => (await locksmith.query({ name })).pending.length === 1)
      await lock.extend()
    }
    await write(lock, { isolation, before })
    expect(await readAmount()).toBe(1)
    await lock.release()
    await write((await next)!, { isolation })
    expect(await readAmount()).toBe(2)
  })

  test('the lock is not granted between guard() and the commit', async () => {
    const [locksmith, other, name] = [makeLocksmith(), makeLocksmith(), uniqueName()]
    const lock = await locksmith.acquire(name)
    let next: Promise<HeldLock> | undefined
    const after = async () => {
      expect(await other.forceRelease(name)).toBe(1)
      expect(await other.tryAcquire(name)).toBeNull()
      // Other locks do not wait for the commit.
      await other.using([uniqueName(), uniqueName()], () => {})
      next = other.acquire(name)
    }
    await write(lock, { isolation, after })
    expect(await readAmount()).toBe(1)
    await (await next)!.release()
  })

  test('a holder that is unaware of its loss commits nothing', async () => {
    const [locksmith, other, name] = [createStalledLocksmith(), makeLocksmith(), uniqueName()]
    const lock = await locksmith.acquire(name)
    await write(lock, { isolation })
    const steal = async () => {
      await other.forceRelease(name)
      await other.acquire(name)
    }
    await expect(write(lock, { isolation, before: steal })).rejects.toMatchObject({ code: 'LOCK_LOST', key: name })
    expect(lock.state).toBe('held')
    await expect(write(lock, { isolation })).rejects.toMatchObject({ code: 'LOCK_LOST', key: name })
    expect(await readAmount()).toBe(1)
  })
})

test('rejects a holder whose lock has passed to a waiter', async () => {
  const [locksmith, other, name] = [createStalledLocksmith(), makeLocksmith(), uniqueName()]
  const lock = await locksmith.acquire(name)
  const next = other.acquire(name)
  await until(async () => (await other.query({ name })).pending.length === 1)
  await other.forceRelease(name)
  await next
  await expect(write(lock)).rejects.toMatchObject({ code: 'LOCK_LOST', key: name })
  expect(lock.state).toBe('held')
  expect(await readAmount()).toBe(0)
})

test('guards locks that are handed off within a process', async () => {
  const [locksmith, other, name] = [makeLocksmith(), makeLocksmith(), uniqueName()]
  const first = await locksmith.acquire(name)
  const waiting = [locksmith.acquire(name), locksmith.acquire(name)]
  await first.release()
  const second = await waiting[0]!
  await write(second)
  await expect(write(first)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  const readStoredToken = () => postgres.run(`SELECT number FROM halocksmith WHERE part = 1 AND name = '${prefix}${name}'`)
  // The first lock was not guarded, so it was handed off without the server.
  expect(await readStoredToken()).toEqual([`${first.fencingToken}`])
  await second.release()
  const third = await waiting[1]!
  await write(third)
  expect(await readAmount()).toBe(2)
  expect(await readStoredToken()).toEqual([`${third.fencingToken}`])
  await third.release()
  await (await other.acquire(name)).release()
  await expect(write(third)).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('checks and blocks every name of a multi-name lock', async () => {
  const [locksmith, other] = [createStalledLocksmith(), makeLocksmith()]
  const names = [uniqueName(), uniqueName(), uniqueName()]
  const lock = await locksmith.acquire(names)
  const after = async () => {
    for (const name of names) {
      await other.forceRelease(name)
      expect(await other.tryAcquire(name)).toBeNull()
    }
  }
  await write(lock, { after })
  await other.acquire(names[1]!)
  await expect(write(lock)).rejects.toMatchObject({ code: 'LOCK_LOST', key: names.join(', ') })
  expect(await readAmount()).toBe(1)
})

test('accepts readers and a downgraded writer until another writer acquires the lock', async () => {
  const [locksmith, other, name] = [createStalledLocksmith(), makeLocksmith(), uniqueName()]
  const writer = await locksmith.readWriteLock(name).write.acquire()
  await write(writer)
  await writer.downgrade()
  const reader = await other.readWriteLock(name).read.acquire()
  await write(writer)
  await write(reader)
  await reader.release()
  await write(writer)
  expect(await readAmount()).toBe(4)
  await other.forceRelease(name)
  await other.readWriteLock(name).write.acquire()
  await expect(write(writer)).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('guards a lock that another process has restored', async () => {
  const [locksmith, other] = [makeLocksmith(), makeLocksmith()]
  const lock = await locksmith.acquire([uniqueName(), uniqueName()])
  const restored = await other.restore(lock.serialize())
  await write(restored)
  await restored.release()
  await expect(write(restored)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await readAmount()).toBe(1)
})

test('rejects a lock whose lease has expired', async () => {
  const [locksmith, other, name] = [makeLocksmith(), makeLocksmith(), uniqueName()]
  const lock = await locksmith.acquire(name, { ttlMs: 200, autoExtend: false })
  await (await other.acquire(name)).release()
  await expect(write(lock)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await readAmount()).toBe(0)
})
