import { tmpdir } from 'node:os'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { getLockContext } from '../../../src/locksmith/section/lock-context.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { expectOptionError } from '../../support/option-error.js'

/** Common mistakes in options and arguments get an error or a warning that says what to write instead. */

const emitted = vi.spyOn(process, 'emitWarning')
const work = () => 'result'
const resolve = (options: object) => resolveLocksmithOptions(ALL_STORES, options)
let store: TestStore
let locksmith: Locksmith
/** The locksmith as an untyped program sees it. */
let untyped: any

beforeEach(() => {
  emitted.mockReset().mockImplementation(() => {})
  store = new TestStore()
  locksmith = createLocksmith({ store, waitMs: 5_000 })
  untyped = locksmith
})
afterEach(() => locksmith.close())

describe('warnings', () => {
  test.each<[string, () => unknown]>([
    ['waitMs option has no effect in tryAcquire()', () => locksmith.tryAcquire('a', { waitMs: 100 })],
    ['waitMs option has no effect in tryUsing()', () => locksmith.semaphore('a', 2, { ttlMs: 5_000 }).tryUsing({ waitMs: 100 }, work)],
    ['waitMs option has no effect in tryOnce()', () => locksmith.tryOnce('a', { waitMs: 100 }, work)],
    ['ttlMs option has no effect in locks.request()', () => untyped.locks.request('a', { ttlMs: 5_000 }, work)],
    ['renewInThread option has no effect', () => resolve({ url: 'file:locks', renewInThread: true })],
    ['handOverMs option has no effect', () => resolve({ store, handOverLimit: 0, handOverMs: 10 })],
    ['write file:/no/such/directory', () => resolve({ url: '/no/such/directory' })],
  ])('warns once: %s', async (message, call) => {
    await call()
    await call()
    expect(emitted.mock.calls.map(([text]) => text)).toEqual([expect.stringContaining(message)])
  })

  test('does not warn about defaults, a single attempt, or a server that is named elsewhere', async () => {
    vi.resetModules()
    const fresh = await import('../../../src/index.js')
    const quiet = fresh.createLocksmith({ store, waitMs: 5_000, url: undefined })
    const mutex = quiet.mutex('a', { waitMs: 100 })
    await mutex.tryUsing(work)
    await mutex.tryUsing({ waitMs: undefined, priority: 1 }, work)
    await mutex.tryAcquire()
    await quiet.tryAcquire('b', { waitMs: 0 })
    await quiet.tryOnce('c', work)
    await quiet.close()
    const options = await import('../../../src/options/locksmith.js')
    options.resolveLocksmithOptions(ALL_STORES, { url: undefined, redis: { host: '127.0.0.1' } })
    for (const url of ['/no/such/redis.sock', 'sqlite:6379', 'locks', 'locks/1', 'src'])
      options.resolveLocksmithOptions(ALL_STORES, { url })
    expect(emitted).not.toHaveBeenCalled()
  })
})

describe('errors', () => {
  test.each<[string, () => Promise<unknown>]>([
    ['Pass () => work()', () => untyped.using('a', Promise.resolve())],
    ['Pass () => work()', () => untyped.once('a', {}, Promise.resolve())],
    ['Pass { signal }', () => untyped.mutex('a', { ttlMs: 5_000 }).using(new AbortController().signal, work)],
    ['Pass { signal }', () => untyped.acquire('a', new AbortController().signal)],
    ['is a promise. Await it', () => untyped.using('a', Promise.resolve({}), work)],
    ['{ ttlMs: 5000 }', () => untyped.acquire(['a'], 5_000)],
    ['{ ttlMs: 5000 }', () => untyped.using(['a'], 5_000, {}, work)],
    ['{ permits: 2 }', () => untyped.semaphore('a', 3).acquire(2)],
    ['Use using()', () => untyped.acquire('a', work, { timeout: 5 })],
    ['Use using()', () => untyped.acquire('a', {}, work)],
    ['Use using()', () => untyped.tryAcquire('a', {}, work)],
    ['Use using()', () => untyped.mutex('a').acquire({}, work)],
    ['Use waitMs', () => untyped.acquire('a', { retryCount: 3 })],
    ['Use once()', () => untyped.using('a', { keepMs: 3 }, work)],
  ])('rejects a call in the style of another library: %s (%#)', async (hint, call) => {
    await expect(call()).rejects.toMatchObject({ code: 'LOCK_OPTION', message: expect.stringContaining(hint) })
    expect((await locksmith.query()).held).toEqual([])
  })

  test.each([
    [tmpdir(), `file:${tmpdir()}`],
    [process.execPath, 'is a regular file'],
    ['sqlite:locks.db', 'write file:'],
    ['sqlite:///var/locks.db', 'write file:'],
    ['.locks', 'write file:'],
    ['data/locks', 'write file:'],
    ['locks.sqlite', 'write file:'],
    [':memory:', 'new MemoryStore()'],
    ['127.0.0.1:27017/app?directConnection=true', 'mongodb://user'],
    ['cluster0.example.mongodb.net/app', 'mongodb://user'],
    ['mongosh "mongodb+srv://app:secret@example.invalid/app" --apiVersion 1', 'mongodb://user'],
    ['Connecting to:\tmongodb://127.0.0.1:27017/?appName=mongosh', 'mongodb://user'],
    ['psql postgres://app:secret@example.invalid/app', 'postgres://'],
    ['https://default:secret@example.invalid', 'requires a TCP connection'],
    ['jdbc:postgresql://example.invalid/app?password=secret', 'postgres://user'],
    ['host=example.invalid dbname=app password=secret', 'postgres://user'],
  ])('rejects the url %s', (url, hint) => {
    const { option, message } = expectOptionError(() => resolve({ url }))
    expect({ option, message }).toEqual({ option: 'url', message: expect.stringContaining(hint) })
    expect(message).not.toContain('secret')
  })

  test('warns about the port of a database without a scheme', () => {
    const messages: string[] = []
    void createLocksmith({ url: 'localhost:27017', onWarning: ({ message }) => void messages.push(message) }).close()
    expect(messages).toEqual([expect.stringContaining('write mongodb://localhost:27017')])
  })

  test.each([['@upstash/redis', { evalsha: work, autoPipeline: work }, 'rediss:// URL as url']])(
    'rejects a client with the members of %s',
    (_, client, hint) => {
      expect(expectOptionError(() => createLocksmith({ client })).message).toContain(hint)
    },
  )
})

test('an undefined option keeps the default of a mutex', async () => {
  const lock = await locksmith.mutex('a', { metadata: { user: 'Ann' } }).acquire({ metadata: undefined })
  expect((await locksmith.query()).held).toMatchObject([{ metadata: { user: 'Ann' } }])
  await lock.release()
})

test('methods accept computed durations, and send whole milliseconds to the store', async () => {
  // A release deducts the time that passes before it is sent.
  const store = new TestStore({ clock: new FakeClock() })
  const locksmith = createLocksmith({ store })
  const renew = vi.spyOn(store, 'renew')
  const release = vi.spyOn(store, 'release')
  await locksmith.once('a', { keepMs: 1_000.9, waitMs: -3 }, (lock) => lock.extend(60_000.1))
  expect(renew.mock.calls.map(([, , ttlMs]) => ttlMs)).toEqual([60_001])
  expect(release.mock.calls[0]?.[2]).toMatchObject({ outcome: { keepMs: 1_000 } })
  await expect(locksmith.once('b', { everyMs: 999.5 }, work)).resolves.toBe('result')
  await locksmith.close({ drainMs: -0.5 })
})

test('a request for several names uses no async context with detectDeadlocks: false', async () => {
  const contexts: unknown[] = []
  const acquire = store.acquire.bind(store)
  store.acquire = (request) => {
    contexts.push(getLockContext())
    return acquire(request)
  }
  const plain = createLocksmith({ store, detectDeadlocks: false })
  await plain.using(['a', 'b'], work)
  await plain.close()
  expect(contexts).toEqual([undefined, undefined])
})
