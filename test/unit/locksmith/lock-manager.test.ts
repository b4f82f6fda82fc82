import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { createMutex, EXCLUSIVE } from '../../../src/locks/mutex.js'
import { createSemaphore } from '../../../src/locks/semaphore.js'
import { toPublicId } from '../../../src/util/claim-id.js'
import { expectNoTimer } from '../../support/lease/timers.js'
import { flushPromises, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { createLockManagerFixture, TTL_MS } from '../../support/store/lock-manager.js'

let { clock, store, lockManager: claims, grantedReply: granted, autoReply: serve } = createLockManagerFixture()

beforeEach(() => {
  ;({ clock, store, lockManager: claims, grantedReply: granted, autoReply: serve } = createLockManagerFixture())
})

/** Returns the kind and lock name of each request that is sent while `work` runs. */
async function recordRequests(work: () => unknown): Promise<string[]> {
  const log: string[] = []
  const spies = [
    vi.spyOn(store, 'acquire').mockImplementation(async ({ name }) => {
      log.push(`acquire ${name}`)
      return granted()
    }),
    vi.spyOn(store, 'release').mockImplementation(async (name) => {
      log.push(`release ${name}`)
      return { status: 'released' }
    }),
  ]
  await work()
  for (const spy of spies) spy.mockRestore()
  return log
}

describe('a claim', () => {
  test('subscribes once for all claims, before the first request', async () => {
    const listen = vi.spyOn(store, 'listen')
    serve()
    await Promise.all([claims.acquire(['a'], EXCLUSIVE, {}), claims.acquire(['b'], EXCLUSIVE, {})])
    await claims.acquire(['c'], EXCLUSIVE, {})
    expect(listen).toHaveBeenCalledTimes(1)
    expect(store.session).toMatch(/^[\w-]{22}$/)
  })

  test('retries a failed subscription on the next attempt', async () => {
    const listen = vi.spyOn(store, 'listen').mockRejectedValueOnce(unreachableFailure())
    serve()
    await expect(claims.acquire(['a'], EXCLUSIVE, {}, true)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await claims.acquire(['a'], EXCLUSIVE, {}, true)
    expect(listen).toHaveBeenCalledTimes(2)
  })

  test('caps the requested lease at maxHoldMs', async () => {
    void claims.acquire(['a'], EXCLUSIVE, { maxHoldMs: 500 })
    await flushPromises()
    expect(store.take('acquire').args[0].ttlMs).toBe(500)
  })

  test('sends its metadata to the store', async () => {
    void claims.acquire(['a'], EXCLUSIVE, { metadata: { job: 'x' } })
    await flushPromises()
    expect(store.take('acquire').args[0].info).toBe('["h",1,null,{"job":"x"}]')
  })

  test('rejects with LOCK_TIMEOUT if the lock is busy, or resolves to null for a try-acquire', async () => {
    store.autoReply('acquire', () => ({ status: 'busy' }))
    await expect(claims.acquire(['a'], EXCLUSIVE, { waitMs: 0 })).rejects.toMatchObject({
      code: 'LOCK_TIMEOUT',
      key: 'a',
      message: 'Failed to acquire lock "a" within 0 ms: "a" was busy. Retry later or increase waitMs',
    })
    await expect(claims.acquire(['a'], EXCLUSIVE, { waitMs: 5_000 }, true)).resolves.toBeNull()
  })

  test('emits a granted event with the wait time', async () => {
    const messages: unknown[] = []
    const listener = (message: unknown) => messages.push(message)
    subscribe('halocksmith:granted', listener)
    void claims.acquire(['a'], EXCLUSIVE, {})
    await flushPromises()
    await clock.advance(40)
    await store.take('acquire').reply(granted())
    unsubscribe('halocksmith:granted', listener)
    expect(messages).toEqual([{ name: 'a', id: toPublicId(`${store.session}.1`), fencingToken: 7, waitedMs: 40 }])
  })
})

describe('using()', () => {
  beforeEach(() => serve())

  test('passes the lock to the callback, returns the result and releases the lock', async () => {
    const log = await recordRequests(async () => {
      await expect(claims.run(['a'], EXCLUSIVE, undefined, async (lock) => lock.name)).resolves.toEqual({ ran: true, value: 'a' })
      await expect(claims.run(['a'], EXCLUSIVE, undefined, () => 5)).resolves.toEqual({ ran: true, value: 5 })
    })
    expect(log).toEqual(['acquire a', 'release a', 'acquire a', 'release a'])
  })

  test('rejects a callback that is not a function, without a request', async () => {
    const log = await recordRequests(async () => {
      await expect(claims.run(['a'], EXCLUSIVE, undefined, undefined as never)).rejects.toMatchObject({
        code: 'LOCK_OPTION',
        option: 'fn',
      })
      await expect(createMutex(claims, 'a').using({} as never)).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'fn' })
    })
    expect(log).toEqual([])
  })

  const frozen = Object.freeze(new Error('frozen'))
  const sealed = Object.defineProperty(new Error('sealed'), 'releaseError', { value: 'theirs', configurable: false })
  const hostile = new Proxy(new Error('hostile'), {
    isExtensible: () => {
      throw new Error('masked')
    },
    defineProperty: () => {
      throw new Error('masked')
    },
  })

  test.each([new Error('x'), 'text', undefined, null, 5, Symbol.for('s'), () => 5, frozen, sealed, hostile])(
    'rethrows the value that the callback throws, even if the release fails: %#',
    async (thrown) => {
      vi.spyOn(store, 'release').mockRejectedValue(refusedFailure())
      const fail = () => {
        throw thrown
      }
      const outcome = await claims.run(['a'], EXCLUSIVE, undefined, fail).then(
        () => 'resolved',
        (error) => ({ error }),
      )
      expect((outcome as { error: unknown }).error === thrown).toBe(true)
    },
  )

  test('attaches a failed release to the thrown error as releaseError', async () => {
    vi.spyOn(store, 'release').mockRejectedValue(refusedFailure())
    const thrown = new Error('x')
    await expect(claims.run(['a'], EXCLUSIVE, undefined, () => Promise.reject(thrown))).rejects.toBe(thrown)
    expect(thrown).toMatchObject({ releaseError: { code: 'LOCK_UNAVAILABLE', key: 'a' } })
    expect(Object.keys(thrown)).toEqual([])
  })

  test('attaches a lock loss to the thrown error as releaseError', async () => {
    store.autoReply('release', () => ({ status: 'absent' }))
    const thrown: { releaseError?: unknown } = {}
    await expect(claims.run(['a'], EXCLUSIVE, undefined, () => Promise.reject(thrown))).rejects.toBe(thrown)
    expect(thrown.releaseError).toMatchObject({ code: 'LOCK_LOST', key: 'a' })
  })

  test('attaches no releaseError if the callback released the lock itself', async () => {
    const thrown = new Error('x')
    await expect(
      claims.run(['a'], EXCLUSIVE, undefined, async (lock) => {
        await lock.release()
        throw thrown
      }),
    ).rejects.toBe(thrown)
    expect(thrown).not.toHaveProperty('releaseError')
  })

  test('with throwIfLost: false, returns the result and emits a warning if the release finds the lock lost', async () => {
    const warnings: unknown[] = []
    const listener = (message: unknown) => warnings.push(message)
    subscribe('halocksmith:warning', listener)
    store.autoReply('release', () => ({ status: 'absent' }))
    await expect(claims.run(['a'], EXCLUSIVE, { throwIfLost: false }, () => 5)).resolves.toEqual({ ran: true, value: 5 })
    unsubscribe('halocksmith:warning', listener)
    expect(warnings).toEqual([
      { name: 'a', code: 'LOCK_LOST', message: expect.stringContaining('Lock "a" was lost: the store no longer had it') },
    ])
  })
})

describe('multiple names', () => {
  test('are deduplicated, acquired in sorted order and released in reverse order', async () => {
    const log = await recordRequests(async () => {
      const lock = await claims.acquire(['b', 'a', 'b'], EXCLUSIVE, {})
      expect(lock.names).toEqual(['a', 'b'])
      await lock.release()
    })
    expect(log).toEqual(['acquire a', 'acquire b', 'release b', 'release a'])
  })

  test('are rolled back if a later name is busy', async () => {
    const acquiring = claims.acquire(['a', 'b', 'c'], EXCLUSIVE, {}, true)
    await flushPromises()
    await store.take('acquire').reply(granted())
    await store.take('acquire').reply({ status: 'busy' })
    const release = store.take('release')
    expect(release.args[0]).toBe('a')
    await release.reply({ status: 'released' })
    await expect(acquiring).resolves.toBeNull()
    await expectNoTimer(clock)
    expect(store.pending).toEqual([])
  })

  test('are rolled back immediately, regardless of minHoldMs', async () => {
    const acquiring = claims.acquire(['a', 'b'], EXCLUSIVE, { minHoldMs: 10_000 }, true)
    await flushPromises()
    await store.take('acquire').reply(granted())
    await store.take('acquire').reply({ status: 'busy' })
    const release = store.take('release')
    expect(release.args).toEqual(['a', expect.any(String), undefined])
    await release.reply({ status: 'released' })
    await expect(acquiring).resolves.toBeNull()
  })

  test('are rolled back if a later name fails', async () => {
    const acquiring = expect(claims.acquire(['a', 'b'], EXCLUSIVE, {})).rejects.toMatchObject({ code: 'LOCK_CONFLICT', key: 'b' })
    await flushPromises()
    await store.take('acquire').reply(granted())
    await store.take('acquire').reply({ status: 'conflict', limit: 3 })
    await store.take('release').reply({ status: 'released' })
    await acquiring
  })

  test('share one waitMs timeout', async () => {
    const acquiring = expect(claims.acquire(['a', 'b'], EXCLUSIVE, { waitMs: 1_000 })).rejects.toMatchObject({
      code: 'LOCK_TIMEOUT',
      key: 'a, b',
    })
    await flushPromises()
    const waiting = { status: 'waiting' as const, ticket: 1, nextEndMs: clock.now() + TTL_MS }
    await store.take('acquire').reply(waiting)
    await clock.advance(700)
    store.listener?.granted(`${store.session}.1`, { fencingToken: 8, validUntilMs: clock.now() + 5_000 })
    await flushPromises()
    await store.take('acquire').reply(waiting)
    store.autoReply('renew', () => ({ status: 'held', validUntilMs: clock.now() + TTL_MS }))
    store.autoReply('release', () => ({ status: 'released' }))
    await clock.advance(300)
    await acquiring
  })

  test('are canceled and rolled back when the signal aborts', async () => {
    const controller = new AbortController()
    const acquiring = expect(claims.acquire(['a', 'b'], EXCLUSIVE, { signal: controller.signal })).rejects.toBe('reason')
    await flushPromises()
    await store.take('acquire').reply(granted())
    await store.take('acquire').reply({ status: 'waiting', ticket: 1, nextEndMs: clock.now() + TTL_MS })
    controller.abort('reason')
    await flushPromises()
    const releases = [store.take('release'), store.take('release')]
    expect(releases.map(({ args }) => args[0]).sort()).toEqual(['a', 'b'])
    for (const release of releases) await release.reply({ status: 'released' })
    await acquiring
    await expectNoTimer(clock)
  })
})

describe('notifications', () => {
  test('a duplicate grant is ignored', async () => {
    const acquiring = claims.acquire(['a'], EXCLUSIVE, {})
    await flushPromises()
    await store.take('acquire').reply({ status: 'waiting', ticket: 1, nextEndMs: clock.now() + TTL_MS })
    const grant = { fencingToken: 8, validUntilMs: clock.now() + 5_000 }
    store.listener?.granted(`${store.session}.1`, grant)
    await flushPromises()
    await store.take('renew').reply({ status: 'held', validUntilMs: clock.now() + TTL_MS })
    const lock = await acquiring
    store.listener?.granted(`${store.session}.1`, grant)
    expect([lock.state, store.pending]).toEqual(['held', []])
  })

  test('a change notification for a held lock triggers a verification', async () => {
    store.autoReply('acquire', granted)
    const lock = await claims.acquire(['a'], EXCLUSIVE, {})
    store.listener?.changed(`${store.session}.1`)
    await store.take('renew').reply({ status: 'lost' })
    expect(lock.state).toBe('lost')
  })

  test('a store warning is emitted as a process warning', async () => {
    const emitted = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    serve()
    await claims.acquire(['a'], EXCLUSIVE, {})
    store.listener?.warning('EVICTION', 'may evict')
    expect(emitted).toHaveBeenCalledWith('may evict', { type: 'HalocksmithWarning', code: 'HALOCKSMITH_EVICTION' })
    emitted.mockRestore()
  })

  test('a disconnect turns a timeout into LOCK_UNAVAILABLE', async () => {
    const acquiring = expect(claims.acquire(['a'], EXCLUSIVE, { waitMs: 100 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await flushPromises()
    await store.take('acquire').reply({ status: 'waiting', ticket: 1, nextEndMs: clock.now() + TTL_MS })
    store.listener?.disconnected(new Error('reset'))
    await clock.advance(100)
    await acquiring
  })
})

test('per-call options override the defaults of a lock definition, and neither is mutated', async () => {
  const defaults = Object.freeze({ ttlMs: 1_000, priority: 3 })
  const callOptions = Object.freeze({ priority: 5, permits: 2 })
  void createSemaphore(claims, 'a', 5, defaults).acquire(callOptions)
  await flushPromises()
  expect(store.take('acquire').args[0]).toMatchObject({ mode: 'counted', permits: 2, limit: 5, ttlMs: 1_000, priority: 5 })
})
