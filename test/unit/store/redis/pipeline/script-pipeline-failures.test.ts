import { beforeEach, describe, expect, test } from 'vitest'
import { ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import { REQUEST_TIMEOUT_MS } from '../../../../../src/store/redis/pipeline/adaptive-timeout.js'
import { ScriptPipeline } from '../../../../../src/store/redis/pipeline/script-pipeline.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'
import { rawOperation, SCRIPT, ScriptPipelineFixture } from './script-pipeline-fixture.js'

let { clock, client, pipeline, send, expectIdle, completeFirstRequest } = new ScriptPipelineFixture()
beforeEach(() => {
  ;({ clock, client, pipeline, send, expectIdle, completeFirstRequest } = new ScriptPipelineFixture())
})

describe('a failure', () => {
  test.each([
    [new ClientError('CONNECTION', 'reset'), 'unreachable', 'reset'],
    [new ClientError('CLOSED', 'the client was closed'), 'refused', 'the client was closed'],
    [replyError('LOADING wait'), 'unreachable', 'LOADING wait'],
    [replyError('OOM no memory'), 'unreachable', 'OOM no memory'],
    [replyError('WRONGTYPE of a key'), 'conflict', 'the wrong type'],
    ['a bare text', 'unreachable', 'a bare text'],
  ])('classifies %s as %s', async (error, kind, message) => {
    const results = [send(), send()]
    await flushPromises()
    await client.take('EVALSHA').fail(error)
    for (const sent of results) {
      expect(sent.error).toMatchObject({ name: 'StoreFailure', kind })
      expect(sent.error.message).toContain(message)
    }
    await expectIdle()
  })

  test.each([
    null,
    'OK',
    '',
    '777',
    '777\n1\n2',
    'x\n1',
    '\n1',
    5,
    [],
    [777],
    [777, [1], [2]],
    ['x', [1]],
    [null, [1]],
    [777, null],
    [777, 1],
    ['-777', [1]],
    // The client decodes a RESP3 map to an object without a prototype, which cannot be converted to a string.
    Object.create(null),
    [Object.create(null), [1]],
    [777, Object.create(null)],
  ])('rejects a malformed reply: %j', async (reply) => {
    const sent = send()
    await flushPromises()
    await client.take('EVALSHA').reply(reply)
    expect(sent.error).toMatchObject({ kind: 'refused' })
    await expectIdle()
  })
})

test('on a Cluster, an operation that is being retried fails when the application closes its client', async () => {
  const cluster = Object.assign(new FakeClient(), { isCluster: true })
  const closed = new ClientError('CLOSED', 'the client was closed by the application')
  const reply = new ScriptPipeline(cluster, new FakeClock(), SCRIPT).submit('k', rawOperation('Q'))
  const outcome = reply.catch((error) => error)
  await flushPromises()
  await cluster.take('EVALSHA').fail(new ClientError('CONNECTION', 'reset'))

  // An external client reports that it is closed whenever it is asked to connect.
  cluster.isUp = false
  cluster.connect = () => cluster.watchers.forEach((watcher) => watcher.down(closed))
  cluster.connect()
  expect(await outcome).toMatchObject({ kind: 'refused', message: closed.message })
})

describe('while disconnected', () => {
  test('requests a connection and sends queued operations once it is up', async () => {
    client.isUp = false
    const sent = send('k', 'Q')
    await flushPromises()
    expect([client.connectCount, client.pending]).toEqual([1, []])
    await client.up()
    await client.take('EVALSHA').reply('777000\n1')
    expect(sent.reply?.fields).toEqual(['1'])
  })

  test('fails queued operations when the connection attempt fails', async () => {
    client.isUp = false
    const sent = send()
    await flushPromises()
    await client.down('connect ECONNREFUSED')
    expect(sent.error).toMatchObject({ kind: 'unreachable', message: 'connect ECONNREFUSED' })
    await expectIdle()
  })

  test('times out queued operations if the connection never opens', async () => {
    await completeFirstRequest()
    client.isUp = false
    const sent = send()
    await clock.advance(REQUEST_TIMEOUT_MS - 1)
    expect(sent.error).toBeUndefined()
    await clock.advance(1)
    expect(sent.error).toMatchObject({ kind: 'unreachable', message: `no response within ${REQUEST_TIMEOUT_MS} ms` })
    expect(client.reconnectCount).toBe(0)
  })
})

test('does not time out a request while the earlier ones get their replies', async () => {
  await completeFirstRequest()
  const requests = []
  for (let i = 0; i < 20; i++) {
    requests.push(send())
    await flushPromises()
  }
  for (const request of requests) {
    await clock.advance(REQUEST_TIMEOUT_MS - 1)
    await client.take('EVALSHA').reply('777000\n1')
    expect(request).toEqual({ reply: expect.anything() })
  }
})

test('uses a longer timeout before the first reply, to cover loading the library and connecting', async () => {
  const sent = send()
  await clock.advance(4_999)
  expect(sent.error).toBeUndefined()
  await clock.advance(1)
  expect(sent.error).toMatchObject({ kind: 'unreachable', message: 'no response within 5000 ms' })
})

test('applies the shorter timeout after the first reply, including to requests in flight', async () => {
  send()
  await flushPromises()
  const first = client.take('EVALSHA')
  const second = send()
  await clock.advance(1_000)
  await first.reply('777000\n1')
  await clock.advance(1_999)
  expect(second.error).toBeUndefined()
  await clock.advance(1)
  expect(second.error).toMatchObject({ message: 'no response within 2000 ms' })
})

describe('the request timeout', () => {
  beforeEach(() => completeFirstRequest())

  test('fails the request and includes the last connection error', async () => {
    await client.down('the line was cut')
    client.isUp = true
    const sent = send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    expect(sent.error.message).toBe(`no response within ${REQUEST_TIMEOUT_MS} ms (the line was cut)`)
    await expectIdle()
  })

  test('fails each request at its own deadline, using one timer', async () => {
    const first = send()
    await clock.advance(500)
    const second = send()
    await flushPromises()
    expect(clock.pending).toBe(1)
    await clock.advance(REQUEST_TIMEOUT_MS - 500)
    expect([first.error !== undefined, second.error !== undefined]).toEqual([true, false])
    await clock.advance(500)
    expect(second.error).toBeDefined()
    await expectIdle()
    expect(clock.pending).toBe(0)
  })

  test('forces a reconnect after two consecutive timeouts', async () => {
    send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    expect(client.reconnectCount).toBe(0)
    send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    expect(client.reconnectCount).toBe(1)
    send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    expect(client.reconnectCount).toBe(1)
  })

  test('counts only overdue requests, not those that are merely pending when the timer fires', async () => {
    send()
    await flushPromises()
    await client.take('EVALSHA').reply('777000\n1')
    await clock.advance(REQUEST_TIMEOUT_MS - 10)
    const sent = send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    expect(sent.error).toBeDefined()
    expect(client.reconnectCount).toBe(0)
  })

  test('does not force a reconnect if a reply arrives between two timeouts', async () => {
    send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    client.take('EVALSHA')
    send()
    await flushPromises()
    await client.take('EVALSHA').reply('777000\n1')
    send()
    await clock.advance(REQUEST_TIMEOUT_MS)
    expect(client.reconnectCount).toBe(0)
  })

  test('grows when replies are slow', async () => {
    await completeFirstRequest()
    const late = send()
    await flushPromises()
    await clock.advance(2_400)
    expect(late.error).toMatchObject({ message: 'no response within 2000 ms' })
    await client.take('EVALSHA').reply('777000\n1')
    const second = send()
    await flushPromises()
    await clock.advance(2_400)
    expect(second.error).toBeUndefined()
    await client.take('EVALSHA').reply('777000\n1')
    expect(second.reply).toBeDefined()
    const third = send()
    await flushPromises()
    await clock.advance(4_800)
    expect(third.error).toMatchObject({ message: 'no response within 4800 ms' })
  })

  test('discards the result of a late reply', async () => {
    const sent = send()
    await flushPromises()
    const call = client.take('EVALSHA')
    await clock.advance(REQUEST_TIMEOUT_MS)
    await call.reply('777000\n1')
    expect(sent.reply).toBeUndefined()
    expect(pipeline.hasAnswered).toBe(true)
  })

  test('waits one more event loop tick if the process was stalled', async () => {
    const sent = send()
    await flushPromises()
    const call = client.take('EVALSHA')
    // The timer fires late, so replies may be waiting in the socket buffer.
    const advance = clock.advance.bind(clock)
    Object.assign(clock, { nowMs: clock.now() + 5 * REQUEST_TIMEOUT_MS })
    const advancing = advance(0)
    await call.reply('777000\n1')
    await advancing
    expect(sent.error).toBeUndefined()
    expect(sent.reply?.fields).toEqual(['1'])
  })
})

describe('close()', () => {
  test('fails requests that are in flight or queued', async () => {
    const sent = send()
    await flushPromises()
    const call = client.take('EVALSHA')
    const unsent = send()
    client.isUp = false
    const command = expect(pipeline.commands.command(['INFO'])).rejects.toMatchObject({ kind: 'refused' })
    pipeline.close()
    await command
    expect(sent.error).toMatchObject({ kind: 'refused', message: 'the store was closed' })
    expect(unsent.error).toMatchObject({ kind: 'refused' })
    expect([client.keepsAlive, client.watchers.size, clock.pending]).toEqual([false, 0, 0])
    await call.reply('777000\n1')
    expect(sent.reply).toBeUndefined()
  })

  test('fails later requests immediately, without sending a command', async () => {
    pipeline.close()
    const sent = send()
    await flushPromises()
    expect(sent.error).toMatchObject({ kind: 'refused', message: 'the store was closed' })
    await expect(pipeline.commands.command(['INFO'])).rejects.toMatchObject({ kind: 'refused', message: 'the store was closed' })
    expect([client.pending, clock.pending, client.connectCount]).toEqual([[], 0, 0])
  })
})
