import { createPool, type Pool } from 'mysql2/promise'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { runGuideAlternative } from '../../support/guides.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { CREATE_COUNTER, testGuard, transactOnPool } from '../../support/store/guard-suite.js'
import { settles } from '../../support/util/settles.js'

describe.each([
  ['mysql-mariadb', ['--innodb-snapshot-isolation=ON']],
  ['mysql-9', []],
] as const)('%s %j', (name, args) => {
  const target = useRecordServer<MysqlServer>(name, args)
  const create = useLocksmiths(target)
  let client: Pool
  let outside: object
  beforeAll(async () => {
    client = createPool(target.url)
    outside = await client.getConnection()
    await target.server.query(CREATE_COUNTER)
    return () => client.end()
  })
  testGuard(() => ({ guard, create: () => createLocksmith({ client }), transact: transactOnPool(client), outside }))

  test('accepts a snapshot after which the store has created the guard row, or postponed its expiry', async () => {
    const lock = await create().acquire('first use')
    const readAndGuard = () => transactOnPool(client)(({ handle, read }) => read().then(() => guard(lock, handle)))
    await readAndGuard()
    await client.query("UPDATE halocksmith SET expires_at = (UNIX_TIMESTAMP() + 600) * 1000 WHERE name LIKE '%guard'")
    await readAndGuard()
  })

  test.runIf(args.length > 0)("leaves snapshot isolation on for the application's statements", async () => {
    const lock = await create().acquire('isolation')
    const stale = transactOnPool(client)(async ({ handle, read, write }) => {
      await read()
      await guard(lock, handle)
      await client.query('UPDATE counter SET amount = 5')
      await write(1)
    })
    await expect(stale).rejects.toMatchObject({ errno: 1020 })
  })

  test.each([false, true])('guards locks that a transaction acquires one after another (reentrant: %s)', async (reentrant) => {
    for (const locksmith of [create(), create(), create()])
      await transactOnPool(client)(async ({ handle }) => {
        for (const key of ['a', 'b', 'c']) await locksmith.using(key, { reentrant }, (lock) => guard(lock, handle))
      })
  })

  test.each(['sender', 'receiver'])('two processes guard a transferred lock concurrently, the %s first', async (first) => {
    const lock = await create().acquire(`transferred ${first}`)
    const locks = [lock, await create().restore(lock.serialize())] as const
    const [outer, inner] = first === 'sender' ? locks : [locks[1], locks[0]]
    const transact = transactOnPool(client)
    await settles(transact(({ handle }) => guard(outer, handle).then(() => transact(({ handle }) => guard(inner, handle)))))
  })

  test('accepts a snapshot from before the grant if the previous holder had restored its lock', async () => {
    const restored = await create().restore((await create().acquire('restored')).serialize())
    await transactOnPool(client)(({ handle }) => guard(restored, handle))
    await restored.release()
    await transactOnPool(client)(({ handle, read }) => read().then(() => create().using('restored', (lock) => guard(lock, handle))))
  })

  test("after a rollback, only the manual's wrong form of two locks rejects, and its retry passes", async () => {
    const locksmith = create()
    const rollBack = () =>
      transactOnPool(client)(({ handle }) => locksmith.using('b', (lock) => guard(lock, handle)).then(() => Promise.reject('undone')))
    const run = (alternative: 'Wrong' | 'Right') =>
      transactOnPool(client)(({ handle }) =>
        runGuideAlternative('isolation-levels', 'Several locks on MySQL', alternative, { locksmith, guard, connection: handle }),
      )
    await locksmith.using('a', (lock) => transactOnPool(client)(({ handle }) => guard(lock, handle)))
    await expect(rollBack()).rejects.toBe('undone')
    await expect(run('Wrong')).rejects.toMatchObject({ code: 'LOCK_LOST', key: 'b' })
    await run('Wrong')
    await expect(rollBack()).rejects.toBe('undone')
    await run('Right')
  })

  test.each([0, 1])("rejects a snapshot that has only transaction %i of the previous holder's two", async (committed) => {
    const [locksmith, connections] = [create(), [await client.getConnection(), await client.getConnection()]]
    await locksmith.using('two', async (lock) => {
      for (const connection of connections) await connection.beginTransaction().then(() => guard(lock, connection))
    })
    await connections[committed]?.commit()
    const stale = transactOnPool(client)(async ({ handle, read }) => {
      await read()
      for (const connection of connections) await connection.commit().then(() => connection.release())
      await locksmith.using('two', (lock) => guard(lock, handle))
    })
    await expect(stale).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  describe('concurrent calls', () => {
    const FOREVER_MS = 9e12
    const toKeys = (suffix: string) => Array.from({ length: 200 }, (_, i) => `many ${i}${suffix}`)

    async function openBackend() {
      const proxy = await TcpProxy.start(target.server.port)
      const backend = new MysqlBackend(resolveMysqlOptions({ url: target.server.url({ port: proxy.port }) }, {}, ''))
      onTestFinished(() => backend.close())
      return { backend, proxy }
    }

    test('tell locked, free and missing guard rows apart in few statements', async () => {
      const [{ backend, proxy }, keys] = [await openBackend(), toKeys('\tguard')]
      await Promise.all(keys.slice(1).map((key) => backend.guard.prepare(key, FOREVER_MS)))
      await transactOnPool(client)(async ({ handle }: any) => {
        await handle.query('SELECT 1 FROM halocksmith WHERE name = ? LOCK IN SHARE MODE', [keys[2]])
        expect(await Promise.all(keys.map((key) => backend.guard.isLocked(key, FOREVER_MS)))).toEqual(keys.map((_, i) => i === 2))
        const revoked = await Promise.all(
          keys.flatMap((key, i) => [i, i + 10].map((mark) => backend.guard.tryRevoke(key, mark, FOREVER_MS))),
        )
        expect(revoked).toEqual(keys.flatMap((_, i) => [i !== 2, i !== 2]))
      })
      expect((await backend.read(keys.slice(0, 4))).records.map(({ version }) => version)).toEqual([11, 0, 13])
      expect(proxy.roundTripCount).toBeLessThan(50)
    })

    test("keep a guard row's version when they postpone its expiry", async () => {
      const [{ backend }, key] = [await openBackend(), 'postponed\tguard']
      await backend.guard.prepare(key, FOREVER_MS / 2)
      await backend.guard.tryRevoke(key, 7, FOREVER_MS / 2)
      await backend.guard.prepare(key, FOREVER_MS)
      const [rows] = await client.query('SELECT version, expires_at FROM halocksmith WHERE name = ?', [key])
      expect(rows).toEqual([{ version: 7, expires_at: FOREVER_MS }])
    })

    test('reserve the rows that exist and are free in few statements', async () => {
      const [{ backend, proxy }, keys] = [await openBackend(), toKeys('')]
      await backend.write(
        keys.slice(1).map((key) => ({ key, version: 1, expectedVersion: 0, value: '', heldUntilMs: 0, expiresAtMs: FOREVER_MS })),
      )
      const times = { nowMs: 10, untilMs: 20, horizonMs: 30, rankMs: 5, yieldsBeforeMs: 1 }
      expect(await backend.reserve('many 2', { ...times, owner: 1, version: 2 })).toBe(true)
      expect(await backend.reserveAll(keys.map((key, i) => ({ ...times, key, owner: i + 2, version: i + 3 })))).toBe(keys.length - 2)
      const versions = new Map((await backend.read(keys)).records.map(({ key, version }) => [key, version]))
      expect(keys.map((key) => versions.get(key))).toEqual(keys.map((_, i) => (i === 0 ? undefined : i === 2 ? 2 : i + 3)))
      expect(proxy.roundTripCount).toBeLessThan(20)
    })
  })

  test('lets one holder guard concurrent transactions, also a read-only one', async () => {
    const lock = await create().acquire('concurrent')
    await transactOnPool(client)(async ({ handle }: any) => {
      await handle.query('START TRANSACTION READ ONLY')
      await guard(lock, handle)
      await transactOnPool(client)((second) => guard(lock, second.handle))
    })
  })
})
