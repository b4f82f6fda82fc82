import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { MemoryStore } from '../../../../src/memory.js'
import { ScriptPipeline } from '../../../../src/store/redis/pipeline/script-pipeline.js'
import { encodeInspect } from '../../../../src/store/redis/protocol/operations.js'
import type { ClaimRequest } from '../../../../src/store/store.js'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { captureContext, runInContext, runOutsideContext, tieContextTo } from '../../../../src/util/async/context.js'
import { systemClock } from '../../../../src/util/time/clock.js'
import { processWarnings } from '../../../../src/warnings.js'
import { FakeClient } from '../../../support/clients/fake-client.js'
import { collectEvents } from '../../../support/locksmiths.js'
import { flushPromises } from '../../../support/store/fake-store.js'

const request = new AsyncLocalStorage<string>()
const currentRequest = () => request.getStore()

afterEach(() => void vi.restoreAllMocks())

describe('an async context', () => {
  test('can be captured and re-entered', () => {
    const context = request.run('a', captureContext)
    expect(request.run('b', () => runInContext(context, currentRequest))).toBe('a')
  })

  test('can be re-entered while its owner is alive', () => {
    const owner = {}
    const context = request.run('a', () => tieContextTo(owner, captureContext()))
    expect(runInContext(context, currentRequest)).toBe('a')
    expect(request.run('b', () => runInContext(undefined, currentRequest))).toBeUndefined()
  })

  test('is referenced only weakly once it is tied to an owner', () => {
    const tied = tieContextTo({}, captureContext())
    expect(tied).toBeInstanceOf(WeakRef)
    expect(tieContextTo({}, tied)).toBe(tied)
  })

  test('is not inherited by work that starts outside all contexts', async () => {
    const observed = await request.run('a', () =>
      runOutsideContext(() =>
        Promise.all([
          currentRequest(),
          new Promise((resolve) => setImmediate(() => resolve(currentRequest()))),
          Promise.resolve().then(currentRequest),
        ]),
      ),
    )
    expect(observed).toEqual([undefined, undefined, undefined])
  })

  test('does not leak if enterWith() is called outside all contexts', () => {
    runOutsideContext(() => request.enterWith('a'))
    expect(runOutsideContext(currentRequest)).toBeUndefined()
  })
})

test('a timer fires outside all contexts', async () => {
  const observed = await request.run('a', () => new Promise((resolve) => void systemClock.after(1, () => resolve(currentRequest()))))
  expect(observed).toBeUndefined()
})

test('a warning is emitted outside all contexts', async () => {
  const emitted = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  let observed: unknown = 'nothing'
  emitted.mockImplementation(() => {
    observed = currentRequest()
  })
  expect(await collectEvents('halocksmith:warning', async () => request.run('a', () => processWarnings.warn('CODE', 'text')))).toHaveLength(
    1,
  )
  expect(observed).toBeUndefined()
})

test('a loss detected in another context is reported in the context of the acquire', async () => {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new MemoryStore({ clock }) })
  const lock = await request.run('a', () => locksmith.acquire('k', { ttlMs: 1_000 }))
  let listenerContext: unknown
  lock.signal.addEventListener('abort', () => {
    listenerContext = currentRequest()
  })
  vi.spyOn(clock, 'now').mockReturnValue(clock.now() + 1_000)
  expect(request.run('b', () => lock.state)).toBe('lost')
  expect(listenerContext).toBe('a')
})

test('a claim that is unblocked by another claim sends its request in its own context', async () => {
  const requests: unknown[] = []
  class Store extends MemoryStore {
    override acquire(claim: ClaimRequest) {
      requests.push([claim.ttlMs, currentRequest()])
      return super.acquire(claim)
    }
  }
  const locksmith = createLocksmith({ store: new Store({ clock: new FakeClock() }) })
  const first = await request.run('a', () => locksmith.acquire('k', { ttlMs: 1_000 }))
  // If two claims have different parameters, the second is not sent until the first has the lock.
  const second = request.run('b', () => locksmith.acquire('k', { ttlMs: 2_000 }))
  const third = request.run('c', () => locksmith.acquire('k', { ttlMs: 3_000 }))
  await flushPromises()
  await request.run('d', () => first.release())
  await request.run('d', async () => (await second).release())
  await (await third).release()
  expect(requests).toEqual([
    [1_000, 'a'],
    [2_000, 'b'],
    [3_000, 'c'],
  ])
})

test('a batch runs in the context of its only caller, or in none if there are several', async () => {
  const client = new FakeClient()
  const command = vi.spyOn(client, 'command')
  const observed: unknown[] = []
  // No reply: one without its call ID would have the operation repeated.
  command.mockImplementation(() => new Promise(() => void observed.push(currentRequest())))
  const pipeline = new ScriptPipeline(client, new FakeClock(), { source: '', sha1: '' })
  const send = (name: string) => request.run(name, () => void pipeline.submit(name, encodeInspect(name, false)).catch(() => {}))
  send('a')
  await flushPromises()
  send('b')
  send('c')
  await flushPromises()
  expect(observed).toEqual(['a', undefined])
})
