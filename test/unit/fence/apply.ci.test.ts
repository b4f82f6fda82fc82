import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type Fence, fence } from '../../../src/fence/index.js'
import { ClientError, replyError } from '../../../src/store/redis/clients/index.js'
import { FakeClient } from '../../support/clients/fake-client.js'
import { flushPromises } from '../../support/store/fake-store.js'

/** How a fenced write handles replies, errors and timeouts. */

// The library uses the native timers from this module so that fake timers cannot stall it. These tests need the fake timers to apply.
vi.mock('../../../src/util/time/native-timers.js', async (original) => ({
  ...(await original<object>()),
  setTimeout: (...args: Parameters<typeof setTimeout>) => globalThis.setTimeout(...args),
  clearTimeout: (timer: NodeJS.Timeout) => globalThis.clearTimeout(timer),
}))

let client: FakeClient
let fenced: Fence
beforeEach(() => {
  client = new FakeClient()
  fenced = fence(1, client)
})

test.each([
  ['has not cached the script', 'NOSCRIPT No matching script.'],
  ['does not support EVALSHA', "ERR unknown command 'EVALSHA'"],
])('falls back to EVAL if the server %s', async (_, errorReply) => {
  const written = fenced.set('a', 'b')
  await flushPromises()
  const sent = client.take('EVALSHA')
  const [, hash, ...args] = sent.args
  await sent.fail(replyError(errorReply))
  expect(hash).toMatch(/^[0-9a-f]{40}$/)
  const retry = client.take('EVAL')
  expect(retry.args.slice(2)).toEqual(args)
  await retry.reply(['', 1, 'OK'])
  expect(await written).toBe(true)
})

test('does not retry a write that may have been applied', async () => {
  const written = fenced.set('a', 'b').catch((reason) => reason)
  await flushPromises()
  await client.take('EVALSHA').fail(new ClientError('CONNECTION', 'the socket was closed'))
  expect(await written).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    message: expect.stringContaining('the socket was closed. It may have been applied'),
  })
  expect(client.pending).toEqual([])
})

test('does not close an external client', async () => {
  const written = fenced.del('a')
  await flushPromises()
  await client.take('EVALSHA').reply(['', 0])
  expect(await written).toBe(false)
  await flushPromises()
  expect([client.closeCount, client.watchers.size]).toEqual([0, 0])
})

describe('the 10-second timeout', () => {
  beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
  afterEach(() => void vi.useRealTimers())

  /** Returns the value or error of a write, and asserts that the write does not settle before the timeout. */
  async function settleAtTimeout(written: Promise<unknown>): Promise<unknown> {
    const onSettled = vi.fn()
    written.then(onSettled, onSettled)
    await vi.advanceTimersByTimeAsync(9_990)
    expect(onSettled).not.toHaveBeenCalled()
    await vi.advanceTimersByTimeAsync(20)
    return onSettled.mock.calls[0]?.[0]
  }

  test('reports that the write may have been applied if there is no reply', async () => {
    expect(await settleAtTimeout(fenced.set('a', 'b'))).toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      message: 'Failed to confirm the fenced write: no reply within 10000 ms. It may have been applied. Check the Redis connection',
    })
  })

  test('reports that nothing was sent if there is no connection, and sends nothing later', async () => {
    client.isUp = false
    expect(await settleAtTimeout(fenced.set('a', 'b'))).toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      message: expect.stringMatching(/^Failed to send the fenced write: .*Nothing was written/),
    })
    expect([client.connectCount, client.watchers.size]).toEqual([1, 0])
    client.isUp = true
    await vi.advanceTimersByTimeAsync(1_000)
    expect(client.pending).toEqual([])
  })
})
