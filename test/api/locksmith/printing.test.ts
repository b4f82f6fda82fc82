import { inspect } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { TestStore } from '../../../src/testing/index.js'

/** The output of `console.log()` and `JSON.stringify()` for the library's objects. */

function create(options: LocksmithOptions = { store: new TestStore() }): Locksmith {
  const locksmith = createLocksmith(options)
  onTestFinished(() => locksmith.close())
  return locksmith
}

const print = (value: unknown, depth?: number) => inspect(value, { breakLength: Number.POSITIVE_INFINITY, depth })
const toJson = (value: unknown) => JSON.parse(JSON.stringify(value))

test.each<[string, string, (locksmith: Locksmith, fn: (lock: HeldLock) => Promise<void>) => Promise<void>]>([
  ['a lock', 'a', (locksmith, fn) => locksmith.using('a', fn)],
  ['a semaphore permit', 'a', (locksmith, fn) => locksmith.semaphore('a', 2).using(fn)],
  ['a lock on several names', 'a, b', (locksmith, fn) => locksmith.using(['b', 'a'], fn)],
  ['a nested lock', 'a', (locksmith, fn) => locksmith.using('a', { reentrant: true }, () => locksmith.using('a', { reentrant: true }, fn))],
])('%s shows only its name, token and state', async (_, name, using) => {
  await using(create(), async (lock) => {
    const { fencingToken } = lock
    expect(toJson(lock)).toEqual({ name, fencingToken, state: 'held', remainingMs: expect.any(Number) })
    await lock.release()
    expect(print(lock)).toBe(`HeldLock { name: '${name}', fencingToken: ${fencingToken}, state: 'released', remainingMs: 0 }`)
    expect(print({ lock }, 0)).toBe('{ lock: [HeldLock] }')
  })
})

test('a mutex, a semaphore and a read-write lock show their name and limit', () => {
  const locksmith = create()
  expect(print(locksmith.mutex('a'))).toBe("Mutex { name: 'a' }")
  expect(print(locksmith.semaphore('a', 2))).toBe("Semaphore { name: 'a', limit: 2 }")
  expect(print(locksmith.readWriteLock('a'))).toBe("ReadWriteLock { name: 'a' }")
  expect(toJson(locksmith.semaphore('a', 2))).toEqual({ name: 'a', limit: 2 })
})

// A locksmith connects on first use, so these make no connection.
test.each([
  ['redis://user:secret@127.0.0.1:1', { store: 'Redis', servers: ['127.0.0.1:1'] }],
  ['postgres://user:secret@127.0.0.1:1/app', { store: 'PostgreSQL' }],
  ['file:unused', { store: 'SQLite', directory: expect.stringMatching(/unused$/) }],
])('a locksmith for %s shows its store without credentials', (url, fields) => {
  const locksmith = create({ url, name: 'web', prefix: 'app:' })
  expect(toJson(locksmith)).toEqual({ name: 'web', ...fields, prefix: 'app:', closed: false })
  expect(print(locksmith)).toBe(`Locksmith ${print(toJson(locksmith))}`)
})

test('a locksmith shows that it is closed', async () => {
  const locksmith = create()
  await locksmith.close()
  expect(print(locksmith)).toBe("Locksmith { store: 'custom', closed: true }")
})
