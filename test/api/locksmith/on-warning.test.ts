import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions, type LockWarning } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { collectEvents } from '../../support/locksmiths.js'
import { refusedFailure } from '../../support/store/fake-store.js'

const noop = () => {}
let clock: FakeClock
let store: TestStore

beforeEach(() => {
  clock = new FakeClock()
  store = new TestStore({ clock })
  vi.spyOn(process, 'emitWarning')
})

afterEach(() => {
  const { calls } = vi.mocked(process.emitWarning).mock
  vi.restoreAllMocks()
  expect(calls).toEqual([])
})

function create(options: LocksmithOptions = { store }) {
  const warnings: LockWarning[] = []
  return { warnings, locksmith: createLocksmith({ ...options, onWarning: (warning) => warnings.push(warning) }) }
}

const nest = (locksmith: Locksmith, options: object) =>
  locksmith.using('k', { reentrant: true }, () => locksmith.using('k', { reentrant: true, ...options }, noop))

async function waitInVain(locksmith: Locksmith): Promise<void> {
  await Promise.allSettled([locksmith.acquire('k', { waitMs: 9_000 }), clock.advance(10_000)])
}

function refuseResult(locksmith: Locksmith): Promise<unknown> {
  vi.spyOn(store, 'release').mockRejectedValueOnce(refusedFailure())
  return locksmith.once('k', { keepMs: 60_000 }, noop)
}

test.each<[string, string, (locksmith: Locksmith) => Promise<unknown>]>([
  ['UNIT', 'acquire()', (locksmith) => locksmith.acquire('k', { ttlMs: 30 })],
  ['UNIT', 'lead()', (locksmith) => locksmith.lead('k', { ttlMs: 30 }, noop)],
  ['UNIT', 'extend()', (locksmith) => locksmith.using('k', (lock) => lock.extend(30))],
  ['NO_EFFECT', 'tryOnce()', (locksmith) => locksmith.tryOnce('k', { waitMs: 100 }, noop)],
  ['NO_EFFECT', 'a semaphore', (locksmith) => locksmith.semaphore('k', 2).tryUsing({ waitMs: 100 }, noop)],
  ['NO_EFFECT', 'Web Locks', (locksmith) => locksmith.locks.request('k', { waitMs: 100 } as object, noop)],
  ['NO_EFFECT', 'a nested maxHoldMs', (locksmith) => nest(locksmith, { maxHoldMs: 1_000 })],
  ['NO_EFFECT', 'a longer nested ttlMs', (locksmith) => nest(locksmith, { ttlMs: 60_000 })],
  ['ONCE_RESULT', 'once()', (locksmith) => locksmith.once('k', { keepMs: () => Number.NaN }, noop)],
  ['ONCE_RESULT', 'a result that the store rejects', refuseResult],
  ['LOCK_LOST', 'a callback', (locksmith) => locksmith.using(['k', 'l'], { throwIfLost: false }, () => store.loseLock('k'))],
  ['NESTED', 'a wait for its own lock', (locksmith) => locksmith.using('k', () => waitInVain(locksmith))],
  ['UNREACHABLE', 'an outage', (locksmith) => store.disconnect().then(() => waitInVain(locksmith))],
])('only its own locksmith receives %s from %s, and the event is still published', async (code, _, provoke) => {
  const [{ locksmith, warnings }, other] = [create(), create()]
  const events = await collectEvents('halocksmith:warning', () => provoke(locksmith))
  expect(warnings).toEqual([{ code, message: events[0]?.message }])
  expect(other.warnings).toEqual([])
})

test('each locksmith receives the warnings about its options and its store', async () => {
  for (let i = 0; i < 2; i++) {
    const { locksmith, warnings } = create({ url: `file:${join(createTempDir(), 'data.lock')}`, ttlMs: 120, renewInThread: true })
    onTestFinished(() => locksmith.close())
    await locksmith.query()
    expect(warnings.map(({ code }) => code)).toEqual(['UNIT', 'NO_EFFECT', 'DIRECTORY_NAME'])
  }
})

test('a nested call with a shorter ttlMs causes no warning', async () => {
  const { locksmith, warnings } = create()
  await nest(locksmith, { ttlMs: 5_000 })
  expect(warnings).toEqual([])
})

test.each([() => JSON.parse('{'), () => Promise.reject(new Error('no logger'))])(
  'a failing callback does not affect a lock',
  async (fail) => {
    const onWarning = vi.fn(fail)
    expect(await createLocksmith({ store, onWarning }).tryUsing('k', { waitMs: 100 }, () => 1)).toEqual({ ran: true, value: 1 })
    expect(onWarning).toHaveBeenCalledOnce()
  },
)

test('must be a function', () => {
  expect(() => createLocksmith({ store, onWarning: console as never })).toThrow('onWarning must be a function')
})
