/** The tests that MySQL and MongoDB share. */

import { MongoClient } from 'mongodb'
import { afterAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import type { BuiltInBackend } from '../../../src/store/engine/records/backend.js'
import { openRecordStore } from '../../../src/store/engine/records/record-engine.js'
import { MongodbBackend } from '../../../src/store/mongodb/mongodb-backend.js'
import { resolveMongodbOptions } from '../../../src/store/mongodb/options.js'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { storeConformance } from '../../../src/testing/index.js'
import { useHttpServer } from '../dashboard/http.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../locksmiths.js'
import { useCli } from '../processes/cli.js'
import { skipAhead } from '../real-clocks.js'
import type { TestServer } from '../servers/record-servers.js'
import { TcpProxy } from '../servers/tcp-proxy.js'
import { until } from '../util/until.js'
import { ALL_CAPABILITIES, openPair, TEST_TIMINGS, testCases } from './store-cases.js'

/** MongoDB's backends share a client, because starting a thread takes longer than most tests. */
function useBackends(target: TestServer): () => BuiltInBackend {
  let client: MongoClient | undefined
  afterAll(() => client?.close())
  return () => {
    if (target.url.startsWith('mysql')) return new MysqlBackend(resolveMysqlOptions(target, {}, ''))
    client ??= new MongoClient(target.url)
    return new MongodbBackend(resolveMongodbOptions({ client }, {}, ''))
  }
}

export function testConformance(target: TestServer): void {
  const openBackend = useBackends(target)
  const open = async () => openPair((prefix) => openRecordStore(openBackend(), prefix, TEST_TIMINGS))
  testCases('conformance', storeConformance({ ...TEST_TIMINGS, ...ALL_CAPABILITIES, hintsOnly: true, open }))
}

/** The backend's contract, and the ways in which users reach the store. */
export function testBasics(target: TestServer): void {
  const [openBackend, create, { call }, serve] = [useBackends(target), useLocksmiths(target), useCli(target), useHttpServer()]
  const toRecord = (key: string, fields = {}) => ({
    key,
    version: 1,
    value: key,
    expectedVersion: 0,
    heldUntilMs: 9e12,
    expiresAtMs: 9e12,
    ...fields,
  })
  let backend: BuiltInBackend
  beforeEach(async () => {
    await target.server.deleteRecords()
    backend = openBackend()
    return () => backend.close()
  })

  test('keeps similar and long keys apart, and counts only the writes that matched', async () => {
    const keys = ['%', "'\\?", '.*', 'A', 'a', 'a ', 'x'.repeat(3_071), 'x'.repeat(3_072), 'ä', '😀']
    expect(await backend.write(keys.map((key) => toRecord(key)))).toBe(keys.length)
    expect((await backend.scan('', 0, 100)).map(({ key, value }) => [key, value])).toEqual(keys.map((key) => [key, key]))
    const batch = [toRecord('%'), toRecord('A', { expectedVersion: 1, version: 2 }), toRecord('a', { expectedVersion: 7 }), toRecord('b')]
    expect(await backend.write(batch)).toBe(2)
    const { records, nowMs } = await backend.read(['A', 'a', 'missing'], true)
    expect(records.map(({ version }) => version)).toEqual([2, 1])
    expect(Math.abs((nowMs as number) - Date.now())).toBeLessThan(60_000)
  })

  test('writes nothing that is based on another version, or on a record that was deleted', async () => {
    await backend.write([toRecord('k', { version: 5 })])
    for (const expectedVersion of [0, 4, 6]) expect(await backend.write([toRecord('k', { expectedVersion })])).toBe(0)
    await target.server.deleteRecords()
    expect(await backend.write([toRecord('k', { expectedVersion: 5 })])).toBe(0)
    expect((await backend.read(['k'], false)).records).toEqual([])
  })

  test('gives a reservation to the older update, until a write ends it', async () => {
    await backend.write([toRecord('k')])
    const reserve = (owner: number, rankMs: number, nowMs = 100) =>
      backend.reserve('k', {
        version: owner + rankMs,
        owner,
        rankMs,
        yieldsBeforeMs: rankMs - 5,
        nowMs,
        untilMs: nowMs + 10,
        horizonMs: nowMs + 20,
      })
    expect([await reserve(1, 50), await reserve(2, 46), await reserve(1, 51), await reserve(2, 40)]).toEqual([true, false, true, true])
    expect([await reserve(3, 60, 111), await reserve(4, 70, 50)]).toEqual([true, true])
    expect((await backend.read(['k'], false)).records).toMatchObject([{ version: 74, reservedUntilMs: 60 }])
    expect(await backend.write([toRecord('k', { expectedVersion: 74 })])).toBe(1)
    expect((await backend.read(['k'], false)).records).toMatchObject([{ reservedUntilMs: 0 }])
  })

  test('prunes only expired records', async () => {
    await backend.write([toRecord('new', { heldUntilMs: 0 }), toRecord('old', { heldUntilMs: 0, expiresAtMs: 5 })])
    expect([await backend.prune?.(10, 100), await backend.prune?.(10, 100)]).toEqual([1, 0])
    expect((await backend.read(['new', 'old'], false)).records).toMatchObject([{ key: 'new' }])
  })

  test('keeps an expired record that is written while it prunes', async () => {
    await backend.write([toRecord('k', { heldUntilMs: 0, expiresAtMs: 5 })])
    const [, writtenCount] = await Promise.all([
      backend.prune?.(10, 100),
      backend.write([toRecord('k', { expectedVersion: 1, version: 2 })]),
    ])
    // If the record was pruned first, the write has failed.
    expect((await backend.read(['k'], false)).records).toMatchObject(writtenCount === 1 ? [{ version: 2 }] : [])
  })

  test('hands a lock off with a larger token, and reports a forced release', async () => {
    const [a, b] = [create(), create()]
    const first = await a.acquire('k')
    const waiting = b.acquire('k')
    await waitForWaiters(a, 'k')
    await first.release()
    const { fencingToken, signal } = await waiting
    expect(fencingToken).toBeGreaterThan(first.fencingToken)
    expect(await a.forceRelease('k')).toBe(1)
    await until(() => signal.aborted)
  })

  test('works with the command line and the dashboard, in another table', async () => {
    const locksmith = create(target.url.startsWith('mysql') ? { mysql: { table: 'other' } } : { mongodb: { collection: 'other' } })
    await locksmith.acquire('report')
    const listing = await call('ls', '--table', 'other')
    expect(listing.out, listing.err).toContain('report')
    expect(await call('run', 'report', '--', 'echo', 'ran')).toMatchObject({ code: 0, out: 'ran\n', err: '' })
    expect(await call('doctor')).toMatchObject({ code: 0, out: expect.stringMatching(/the store is M.*handing off/s) })
    const page = await (await fetch(`${await serve(createDashboard(locksmith))}/locks.json`)).text()
    expect(page).toContain('"report"')
    expect(JSON.parse(page).store).toMatch(/^(MySQL|MongoDB) 127\.0\.0\.1:\d+, database app,/)
  })
}

export function testFaults(target: TestServer): void {
  const create = useLocksmiths(target)
  beforeEach(() => target.server.deleteRecords())
  const startProxy = async () => {
    const proxy = await TcpProxy.start(target.server.port)
    return { proxy, url: target.server.url({ port: proxy.port }) }
  }

  test.each(['resetConnections', 'abandonConnections'] as const)('uses a new connection after %s', async (fault) => {
    const { proxy, url } = await startProxy()
    const locksmith = create({ url })
    await locksmith.using('k', () => {})
    // A single attempt waits for a new connection only if the store was idle.
    await skipAhead(10_000)
    proxy[fault]()
    expect(await locksmith.tryAcquire('k')).not.toBeNull()
  })

  test('serves a distant process while two near ones keep the lock busy', async () => {
    const { proxy, url } = await startProxy()
    proxy.delay(40)
    let isDone = false
    const near = [create(), create()].map(async (locksmith) => {
      while (!isDone) await locksmith.semaphore('k', 3).using(() => {})
    })
    const lock = await create({ url }).semaphore('k', 3).acquire()
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
    isDone = true
    await Promise.all(near)
  })

  test('lists many locks, and shares results that exceed one reply together', async () => {
    const [a, b] = [create(), create()]
    await Promise.all(Array.from({ length: 1_001 }, (_, i) => a.acquire(`many ${i}`, { ttlMs: 300_000 })))
    await a.acquire('other')
    expect(new Set((await b.query({ prefix: 'many' })).held.map(({ name }) => name)).size).toBe(1_001)
    const names = Array.from({ length: 20 }, (_, i) => `large ${i}`)
    for (const name of names) await a.once(name, { keepMs: 300_000 }, () => 'x'.repeat(900_000))
    expect(await Promise.all(names.map(async (name) => (await b.once(name, () => '')).length))).toEqual(names.map(() => 900_000))
  })

  test('sends nothing while it is idle', async () => {
    const [a, b] = [create(), create()]
    await a.using('k', () => getRejection(b.acquire('k', { waitMs: 1_000 })))
    await waitForWaiters(a, 'k', 0)
    await skipAhead(5_000)
    const read = vi.spyOn((target.url.startsWith('mysql') ? MysqlBackend : MongodbBackend).prototype as BuiltInBackend, 'read')
    onTestFinished(() => read.mockRestore())
    for (let i = 0; i < 5; i++) await skipAhead(5_000)
    expect(read).not.toHaveBeenCalled()
  })
}
