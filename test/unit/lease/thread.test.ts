import { once } from 'node:events'
import type { Worker } from 'node:worker_threads'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Lease } from '../../../src/lease/lease.js'
import { RenewingThread } from '../../../src/lease/thread.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { makeTenure } from '../../support/lease/tenures.js'
import { until } from '../../support/util/until.js'

/** When there is a thread, and what it is told. It has no server here, and tries none: each lock is released at once. */

const { source } = resolveLocksmithOptions({ url: 'unix:///nowhere/at/all.sock', renewInThread: true }).renewInThread
const workers: Worker[] = []
const started = (worker: Worker) => workers.push(worker)

let clock: FakeClock
let thread: RenewingThread

beforeEach(() => {
  clock = new FakeClock()
  thread = new RenewingThread(source!, 's', clock)
  process.on('worker', started)
})
afterEach(async () => {
  process.off('worker', started)
  await thread.close()
  workers.length = 0
})

function makeLease(id: string, autoExtend = true): Lease {
  const terms = { name: 'a', claimId: id, info: '', ttlMs: 1e6, autoExtend, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  return new Lease(terms, makeTenure(clock.now(), { id, ttlMs: 1e6 }), 7, clock)
}

test('the first lock starts it; it ends without locks, and the next one starts another', async () => {
  thread.list(makeLease('s.1', false))
  expect(workers).toEqual([])
  thread.list(makeLease('s.2'))
  await until(() => workers.length === 1)
  const ended = once(workers[0] as Worker, 'exit')
  await clock.advance(200_000)
  thread.leave('s.2')
  await clock.advance(200_000)
  await ended
  expect(clock.pending).toBe(0)
  thread.list(makeLease('s.3'))
  await until(() => workers.length === 2)
})

test('a lock that goes from claim to claim under one id is told of once', async () => {
  thread.list(makeLease('s.1'))
  await until(() => workers.length === 1)
  const { port } = (thread as unknown as { running: { port: { postMessage(message: unknown): void } } }).running
  const post = vi.spyOn(port, 'postMessage')
  const lease = makeLease('s.1')
  for (let count = 0; count < 100; count++) {
    thread.leave('s.1')
    thread.list(lease)
  }
  expect(post).not.toHaveBeenCalled()
  thread.leave('s.1')
  await clock.advance(100)
  expect(post.mock.calls).toEqual([[['s.1']]])
})

test('closing it leaves nothing behind', async () => {
  thread.list(makeLease('s.1'))
  await until(() => workers.length === 1)
  const ended = once(workers[0] as Worker, 'exit')
  await thread.close()
  await ended
  expect(clock.pending).toBe(0)
  thread.list(makeLease('s.2'))
  expect(workers).toHaveLength(1)
})
