import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { AcquireOptions, Locksmith } from '../../../src/index.js'
import { createLocksmith, LockClosedError } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'

/** The stack trace of an error includes the function that awaited the call, wherever the error was created. */

const NODE_STACK_TRACE_LIMIT = 10
const { stackTraceLimit } = Error
let store: TestStore
let holder: Locksmith
let locksmith: Locksmith

beforeEach(() => {
  Error.stackTraceLimit = NODE_STACK_TRACE_LIMIT
  store = new TestStore()
  holder = createLocksmith({ store })
  locksmith = createLocksmith({ store })
})

afterEach(async () => {
  Error.stackTraceLimit = stackTraceLimit
  await store.reconnect()
  await Promise.all([holder.close(), locksmith.close()])
})

async function chargeCustomer(call: () => unknown): Promise<void> {
  await call()
}

async function expectCallerInStack(code: string, call: () => unknown): Promise<void> {
  expect(await getRejection(chargeCustomer(call))).toMatchObject({ code, stack: expect.stringContaining('chargeCustomer') })
  expect(Error.stackTraceLimit).toBe(NODE_STACK_TRACE_LIMIT)
}

describe.each<[string, (options: AcquireOptions) => Promise<unknown>]>([
  ['acquire()', (options) => locksmith.acquire('a', options)],
  ['using()', (options) => locksmith.using('a', options, () => {})],
  ['using() with several names', (options) => locksmith.using(['a', 'b'], options, () => {})],
  ['a reentrant using()', (options) => locksmith.using('a', { ...options, reentrant: true }, () => {})],
  ['mutex.acquire()', (options) => locksmith.mutex('a').acquire(options)],
  ['semaphore.using()', (options) => locksmith.semaphore('a', 2).using(options, () => {})],
  ['once()', (options) => locksmith.once('a', options, () => {})],
])('%s', (_, call) => {
  test('LOCK_OPTION', () => expectCallerInStack('LOCK_OPTION', () => call({ ttlMs: Number.NaN })))

  test('LOCK_TIMEOUT', async () => {
    await holder.acquire('a')
    await expectCallerInStack('LOCK_TIMEOUT', () => call({ waitMs: 0 }))
  })

  test.each([0, 1])('LOCK_UNAVAILABLE with a waitMs of %d', async (waitMs) => {
    await store.disconnect()
    await expectCallerInStack('LOCK_UNAVAILABLE', () => call({ waitMs }))
  })

  test('LOCK_CLOSED, while waiting and afterward', async () => {
    await holder.acquire('a')
    await Promise.all([expectCallerInStack('LOCK_CLOSED', () => call({})), waitForWaiters(holder, 'a').then(() => locksmith.close())])
    await expectCallerInStack('LOCK_CLOSED', () => call({}))
  })
})

test('LOCK_CLOSED, in the same tick as the call', async () => {
  await Promise.all([expectCallerInStack('LOCK_CLOSED', () => locksmith.mutex('a').acquire()), locksmith.close()])
})

test.each(['assertHeld', 'extend', 'downgrade', 'serialize'] as const)('LOCK_LOST from %s()', async (method) => {
  const lock = await locksmith.acquire('a')
  await store.loseLock('a')
  await expectCallerInStack('LOCK_LOST', () => lock[method]())
})

test('LOCK_DEADLOCK', async () => {
  const clock = new FakeClock()
  await using detecting = createLocksmith({ store: new TestStore({ clock }), detectDeadlocks: true })
  const nest = (outer: string, inner: string) => detecting.using(outer, () => chargeCustomer(() => detecting.using(inner, () => {})))
  const rejection = getRejection(Promise.all([nest('a', 'b'), nest('b', 'a')]))
  await waitForWaiters(detecting, 'a')
  await clock.advance(30_000)
  expect(await rejection).toMatchObject({ code: 'LOCK_DEADLOCK', stack: expect.stringContaining('chargeCustomer') })
})

test('does not modify an abort reason', async () => {
  await holder.acquire('a')
  const reason = new LockClosedError('Another locksmith was closed')
  const { stack } = reason
  const controller = new AbortController()
  const rejection = getRejection(locksmith.acquire('a', { signal: controller.signal }))
  controller.abort(reason)
  expect(await rejection).toBe(reason)
  expect(reason.stack).toBe(stack)
})
