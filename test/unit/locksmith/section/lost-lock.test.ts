import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type AcquireOptions, createLocksmith, type HeldLock, type Locksmith } from '../../../../src/index.js'
import { StoreFailure } from '../../../../src/store/store.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'

/** A lock that is lost inside a callback or block causes an error, or else one process warning. */

type Work = (lock: HeldLock) => Promise<unknown>

const emitted = vi.spyOn(process, 'emitWarning')
const LOSS_WARNING = [expect.stringContaining('Lock "a" '), { type: 'HalocksmithWarning', code: 'HALOCKSMITH_LOCK_LOST' }]
const LOSS_ERROR = { code: 'LOCK_LOST', cause: { code: 'LOCK_LOST', key: 'a' } }
let clock: FakeClock
let store: TestStore
let locksmith: Locksmith

beforeEach(() => {
  emitted.mockReset().mockImplementation(() => {})
  clock = new FakeClock()
  store = new TestStore({ clock })
  locksmith = createLocksmith({ store })
})
afterEach(() => locksmith.close())

const lose = () => store.loseLock('a').then(() => 'result')

async function runBlock(names: string[], options: AcquireOptions, work: Work): Promise<unknown> {
  const lock = await locksmith.acquire(names, options)
  try {
    return await work(lock)
  } finally {
    await lock[Symbol.asyncDispose]()
  }
}

function createGate(): { readonly opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open }
}

const nested = (run: () => Promise<unknown>) => locksmith.using('a', { reentrant: true, throwIfLost: false }, run)

const CALLBACKS: Record<string, (options: AcquireOptions, work: Work) => Promise<unknown>> = {
  'using()': (options, work) => locksmith.using('a', options, work),
  'tryUsing()': async (options, work) => (await locksmith.tryUsing('a', options, work)).value,
  'once()': (options, work) => locksmith.once('a', options, work),
  'tryOnce()': async (options, work) => (await locksmith.tryOnce('a', options, work)).value,
  'a mutex': (options, work) => locksmith.mutex('a', options).using(work),
  'a semaphore': (options, work) => locksmith.semaphore('a', 2).using(options, work),
  'a read lock': (options, work) => locksmith.readWriteLock('a', options).read.using(work),
  'several names': (options, work) => locksmith.using(['a', 'b'], options, work),
  'a reentrant call': (options, work) => nested(() => locksmith.using('a', { ...options, reentrant: true }, work)),
}
const BLOCKS: typeof CALLBACKS = {
  'await using': (options, work) => runBlock(['a'], options, work),
  'await using with several names': (options, work) => runBlock(['a', 'b'], options, work),
  'a reentrant await using': (options, work) => nested(() => runBlock(['a'], { ...options, reentrant: true }, work)),
}

describe.each(Object.entries({ ...CALLBACKS, ...BLOCKS }))('%s', (_, run) => {
  test('resolves without a warning if the lock was held', async () => {
    await expect(run({ throwIfLost: true }, async () => 'result')).resolves.toBe('result')
    expect(emitted).not.toHaveBeenCalled()
  })

  test('with throwIfLost: false, resolves and warns once, even if the signal was read before the loss', async () => {
    await expect(run({ throwIfLost: false }, ({ signal }) => delay(0, undefined, { signal }).then(lose))).resolves.toBe('result')
    expect(emitted.mock.calls).toEqual([LOSS_WARNING])
  })

  test('rejects with throwIfLost instead of warning', async () => {
    await expect(run({ throwIfLost: true }, lose)).rejects.toMatchObject(LOSS_ERROR)
    expect(emitted).not.toHaveBeenCalled()
    expect((await locksmith.query()).held).toEqual([])
  })

  test('does not warn if the work has seen the aborted signal', async () => {
    await expect(run({}, (lock) => lose().then(() => lock.signal.aborted))).resolves.toBe(true)
    expect(emitted).not.toHaveBeenCalled()
  })

  test('passes on the error of assertHeld(), without a warning', async () => {
    const error = await run({ throwIfLost: true }, (lock) => lose().then(() => lock.assertHeld())).catch((thrown) => thrown)
    expect(error).toMatchObject({ message: 'Lock "a" was lost: the store no longer has it' })
    expect(emitted).not.toHaveBeenCalled()
  })
})

const ignore = () => {}
const { 'once()': runOnce, 'tryOnce()': runTryOnce, ...REJECTING } = { ...CALLBACKS, ...BLOCKS }

const UNAWARE: Record<string, Work> = {
  'ignores the lock': lose,
  'has passed the signal on before': ({ signal }) => delay(0, undefined, { signal }).then(lose),
  'has checked the lock before': (lock) => Promise.resolve([lock.state, lock.signal.aborted, lock.assertHeld()]).then(lose),
  'passes the signal to code that only listens': (lock) => lose().then(() => lock.signal.addEventListener('abort', ignore)),
  'has a background task that polls the signal': ({ signal }) => lose().then(() => signal.aborted),
  'logs the reason in a listener': (lock) => {
    lock.signal.addEventListener('abort', () => String(lock.signal.reason))
    return lose()
  },
  'logs the lock': (lock) => lose().then(() => JSON.stringify(lock)),
}
const AWARE: Record<string, (lock: HeldLock) => unknown> = {
  'lock.signal.aborted': (lock) => lock.signal.aborted,
  'lock.signal.throwIfAborted()': (lock) => lock.signal.throwIfAborted(),
  'an operation with lock.signal': (lock) => delay(0, undefined, { signal: lock.signal }),
  'assertHeld()': (lock) => lock.assertHeld(),
  'extend()': (lock) => lock.extend(),
  'serialize()': (lock) => lock.serialize(),
}

/** Loses the lock, and then ignores what `check` finds. */
function loseAndCheck(check: (lock: HeldLock) => unknown): Work {
  return (lock) =>
    lose()
      .then(() => check(lock))
      .catch(ignore)
      .then(() => 'result')
}

describe.each(Object.entries(REJECTING))('by default, %s', (_, run) => {
  test.each(Object.entries(UNAWARE))('rejects if the work %s', async (_, work) => {
    await expect(run({}, work)).rejects.toMatchObject(LOSS_ERROR)
    expect(emitted).not.toHaveBeenCalled()
  })

  test.each(Object.entries(AWARE))('resolves if %s has told the work', async (_, check) => {
    await expect(run({}, loseAndCheck(check))).resolves.toBe('result')
    expect(emitted).not.toHaveBeenCalled()
  })
})

test.each([runOnce, runTryOnce])('by default, once() and tryOnce() keep the only result, and warn', async (run) => {
  await expect(run?.({}, lose)).resolves.toBe('result')
  expect(emitted.mock.calls).toEqual([LOSS_WARNING])
})

test.each([true, false])('throwIfLost: %s of a call overrides that of its mutex', async (throwIfLost) => {
  const running = locksmith.mutex('a', { throwIfLost: !throwIfLost }).using({ throwIfLost }, lose)
  expect(await running.catch((error) => error.code)).toBe(throwIfLost ? 'LOCK_LOST' : 'result')
})

describe('an enclosing reentrant callback rejects', () => {
  const using = (work: Work) => locksmith.using('a', { reentrant: true }, work)

  test.each(Object.entries(AWARE))('if %s has told only the nested one', async (_, check) => {
    await expect(using(async () => expect(await using(loseAndCheck(check))).toBe('result'))).rejects.toMatchObject(LOSS_ERROR)
  })

  test('if it has swallowed the error of the nested one', async () => {
    await expect(using(() => using(lose).catch(ignore))).rejects.toMatchObject(LOSS_ERROR)
  })

  test('unless it checks its own lock afterward', async () => {
    const work: Work = async (lock) => {
      await using(lose).catch(ignore)
      return lock.signal.aborted
    }
    await expect(using(work)).resolves.toBe(true)
  })
})

describe.each(Object.entries(CALLBACKS))('%s', (_, run) => {
  test('warns, and rejects with an unrelated error of the callback', async () => {
    const error = new Error('unrelated')
    await expect(run({ throwIfLost: true }, () => lose().then(() => Promise.reject(error)))).rejects.toBe(error)
    expect(error).toHaveProperty('releaseError.code', 'LOCK_LOST')
    expect(emitted.mock.calls).toEqual([LOSS_WARNING])
  })

  test('does not warn if the signal made the callback fail', async () => {
    const work: Work = ({ signal }) => Promise.all([delay(1e9, undefined, { signal }), lose()])
    await expect(run({}, work)).rejects.toMatchObject({ name: 'AbortError' })
    expect(emitted).not.toHaveBeenCalled()
  })

  test('rejects with throwIfLost even if the callback has handled the loss', async () => {
    await expect(run({ throwIfLost: true }, (lock) => lose().then(() => lock.signal.aborted))).rejects.toMatchObject(LOSS_ERROR)
  })

  test('does not report a lock that the callback released', async () => {
    await expect(run({ throwIfLost: true }, (lock) => lock.release())).resolves.toEqual({ released: true })
    expect(emitted).not.toHaveBeenCalled()
  })
})

test('reports a callback that outlasts close()', async () => {
  const work = () => Promise.all([locksmith.close(), clock.advance(5_000)])
  await expect(locksmith.using('a', work)).rejects.toMatchObject(LOSS_ERROR)
})

test('a script may call close() inside an await using block', async () => {
  await expect(runBlock(['a'], {}, () => locksmith.close())).resolves.toBeUndefined()
  expect(emitted).not.toHaveBeenCalled()
})

test('a reentrant await using rejects if it outlasts the enclosing callback', async () => {
  const lock = (await nested(() => locksmith.acquire('a', { reentrant: true }))) as HeldLock
  await expect(lock[Symbol.asyncDispose]()).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('warns about a reentrant call that outlasts the enclosing callback', async () => {
  const events = new EventTarget()
  let inner: Promise<unknown> | undefined
  await nested(() => {
    inner = nested(() => Promise.all([once(events, 'done'), events.dispatchEvent(new Event('started'))]))
    return once(events, 'started')
  })
  events.dispatchEvent(new Event('done'))
  await inner
  expect(emitted.mock.calls).toEqual([LOSS_WARNING])
})

test.each([undefined, true])('with throwIfLost: %s, only warns if the release got no reply after the work', async (throwIfLost) => {
  const running = locksmith.using('a', { throwIfLost }, () => store.disconnect().then(() => 'result'))
  await vi.waitFor(() => clock.advance(1_000).then(() => expect(emitted.mock.calls).toContainEqual(LOSS_WARNING)), {
    interval: 1,
    timeout: 50_000,
  })
  await expect(running).resolves.toBe('result')
  await store.reconnect()
})

describe('a failed release hides no loss', () => {
  const refuseReleases = () => vi.spyOn(store, 'release').mockRejectedValue(new StoreFailure('refused', 'read-only'))
  const work = () => lose().finally(refuseReleases)

  test.each([false, true])('of another name, with reentrant: %s', async (reentrant) => {
    await expect(locksmith.using(['a', 'b'], { reentrant }, work)).rejects.toMatchObject(LOSS_ERROR)
  })

  test.each([false, true])('of another name in an await using block, with reentrant: %s', async (reentrant) => {
    await expect(runBlock(['a', 'b'], { reentrant }, work)).rejects.toMatchObject(LOSS_ERROR)
  })

  test.each([[['a']], [['a', 'b']]])('of %j in a callback that outlasts close()', async (names) => {
    refuseReleases()
    const running = locksmith.using(names, () => Promise.all([locksmith.close({ drainMs: 0 }), clock.advance(5_000)]))
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  describe.each(['a callback', 'a block'])('of a name that %s shares with an enclosing call', (kind) => {
    const options = { reentrant: true, throwIfLost: true }
    const run = (names: string[], work: Work) =>
      kind === 'a block' ? runBlock(names, options, work) : locksmith.using(names, options, work)
    const FAULTS = { succeeds: async () => {}, 'is refused': async () => refuseReleases(), 'gets no reply': () => store.disconnect() }

    describe.each(Object.entries(FAULTS))('if the release of the other %s', (_, fail) => {
      test.each([
        ['a', 'was lost'],
        ['z', 'was lost'],
        ['a', 'was released by that call'],
        ['z', 'was released by that call'],
      ])('and "%s" %s', async (shared, cause) => {
        const [started, resumed, finished] = [createGate(), createGate(), createGate()]
        let inner: Promise<unknown> | undefined
        const outer = locksmith.using(shared, { reentrant: true, throwIfLost: false }, () => {
          inner = run([shared, 'm'], () => Promise.all([started.open(), resumed.opened])).catch((error) => error.code)
          return finished.opened
        })
        await started.opened
        if (cause === 'was lost') await store.loseLock(shared)
        else await Promise.all([finished.open(), outer])

        await fail()
        resumed.open()
        await clock.advance(6_000)
        expect(await inner).toBe('LOCK_LOST')
        await store.reconnect()
        await Promise.all([finished.open(), outer])
      })
    })
  })

  test.each([undefined, false])('and the loss hides no failed release, with throwIfLost: %s', async (throwIfLost) => {
    const codes: string[] = []
    const onWarning = (event: unknown) => void codes.push(Object(event).code)
    subscribe('halocksmith:warning', onWarning)
    onTestFinished(() => void unsubscribe('halocksmith:warning', onWarning))
    await Promise.allSettled([locksmith.using(['a', 'b'], { throwIfLost }, work)])
    expect(codes).toContain('LOCK_UNAVAILABLE')
  })

  test('but release() reports the failure, so that its caller can repeat it', async () => {
    const lock = await locksmith.acquire(['a', 'b'])
    await work()
    await expect(lock.release()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })
})

test('locks.request() rejects without a warning', async () => {
  await expect(locksmith.locks.request('a', lose)).rejects.toMatchObject({ name: 'AbortError' })
  await locksmith.close()
  expect(emitted).not.toHaveBeenCalled()
})

describe('lead()', () => {
  test('runs a leader that uses the signal again, without a warning', async () => {
    const leader = vi.fn<(lock: HeldLock) => Promise<void>>()
    leader.mockImplementationOnce(async ({ signal }) => void (await Promise.all([once(signal, 'abort'), lose()])))
    await locksmith.lead('a', leader)
    expect(leader).toHaveBeenCalledTimes(2)
    expect(emitted).not.toHaveBeenCalled()
  })

  test('warns about a leader that ignores the signal', async () => {
    await locksmith.lead('a', vi.fn().mockImplementationOnce(lose))
    expect(emitted.mock.calls).toEqual([LOSS_WARNING])
  })

  test('rejects with throwIfLost', async () => {
    await expect(locksmith.lead('a', { throwIfLost: true }, vi.fn().mockImplementationOnce(lose))).rejects.toMatchObject(LOSS_ERROR)
  })
})

test('a callback that throws while it holds the lock causes no warning', async () => {
  await expect(locksmith.using('a', () => Promise.reject(new Error('failed')))).rejects.toThrow('failed')
  expect(emitted).not.toHaveBeenCalled()
})

test('a callback that outlasts close() causes no warning if assertHeld() has told it', async () => {
  await locksmith.using('a', async (lock) => {
    await Promise.all([locksmith.close(), clock.advance(3_000)])
    expect(() => lock.assertHeld()).toThrow(expect.objectContaining({ code: 'LOCK_LOST' }))
  })
  expect(emitted).not.toHaveBeenCalled()
})
