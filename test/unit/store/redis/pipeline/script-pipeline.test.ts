import { beforeEach, describe, expect, test } from 'vitest'
import { ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import { REQUEST_TIMEOUT_MS } from '../../../../../src/store/redis/pipeline/adaptive-timeout.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { LINGER_MS } from '../../../../../src/util/process/keep-alive.js'
import { flushPromises } from '../../../../support/store/fake-store.js'
import { getBatchOperations, rawOperation, SCRIPT, ScriptPipelineFixture } from './script-pipeline-fixture.js'

let { clock, client, pipeline, send, expectIdle, completeFirstRequest } = new ScriptPipelineFixture()
beforeEach(() => {
  ;({ clock, client, pipeline, send, expectIdle, completeFirstRequest } = new ScriptPipelineFixture())
})

describe('an operation', () => {
  test('is sent as a script call with one argument per operation', async () => {
    const sent = send('p:{a}', 'R s.1 500')
    expect(client.pending).toEqual([])
    await flushPromises()
    const call = client.take('EVALSHA')
    expect(call.args).toEqual(['EVALSHA', SCRIPT.sha1, '1', 'p:{a}', 'R s.1 500', expect.stringMatching(/:$/)])
    await clock.advance(30)
    await call.reply('777999\n1 x')
    expect(sent.reply).toEqual({ fields: ['1', 'x'], sentAtMs: 1_000_000, receivedAtMs: 1_000_030, serverNowMs: 777 })
  })

  test('is batched with the other operations of the same tick', async () => {
    const results = [send('a', '1'), send('b', '2')]
    await Promise.resolve()
    results.push(send('c', '3'))
    await flushPromises()
    const call = client.take('EVALSHA')
    expect(getBatchOperations(call.args)).toEqual([
      ['a', '1'],
      ['b', '2'],
      ['c', '3'],
    ])
    expect(client.pending).toEqual([])
    await call.reply('777000\n1 a\n2\n3 ')
    expect(results.map(({ reply }) => reply?.fields)).toEqual([['1', 'a'], ['2'], ['3', '']])
  })

  test.each([
    ['is sent at once', SCRIPT, [1, 2]],
    ['is still batched on a quorum', { ...SCRIPT, voterKey: 'voter' }, [3]],
  ])('%s after a series of lone operations, until others join it', async (_, script, batchSizes) => {
    ;({ client, send, completeFirstRequest } = new ScriptPipelineFixture(undefined, script))
    for (let i = 0; i < 20; i++) await completeFirstRequest()
    for (const expected of [batchSizes, [3]]) {
      for (const text of ['Q1', 'Q2', 'Q3']) send('k', text)
      expect(client.pending).toHaveLength(expected.length - 1)
      await flushPromises()
      const calls = client.pending.map(() => client.take('EVALSHA'))
      const sizes = calls.map(({ args }) => args.filter((arg) => /^Q\d/.test(arg)).length)
      expect(sizes).toEqual(expected)
      for (const [i, call] of calls.entries()) await call.reply(`777000${'\n1'.repeat(Number(sizes[i]))}`)
    }
  })

  test('is sent in a batch of at most 128', async () => {
    for (let i = 0; i < 300; i++) send(`k${i}`)
    await flushPromises()
    const counts = [client.take('EVALSHA'), client.take('EVALSHA'), client.take('EVALSHA')].map(({ args }) => Number(args[2]))
    expect(counts).toEqual([128, 128, 44])
    expect(client.pending).toEqual([])
  })
})

describe('a large number of operations in one tick', () => {
  const COUNT = 10_000
  const replyToAll = async () => {
    const calls = client.pending.map(() => client.take('EVALSHA'))
    for (const call of calls) {
      // The delays add up to more than the timeout of one request.
      await clock.advance(50)
      await call.reply(`777000${'\n1'.repeat(Number(call.args[2]))}`)
    }
    return calls.reduce((sum, { args }) => sum + Number(args[2]), 0)
  }

  test('are sent as capacity frees up, and the timeout of each starts when it is sent', async () => {
    const results = Array.from({ length: COUNT }, (_, i) => send(`k${i}`))
    await flushPromises()
    const counts = [await replyToAll(), await replyToAll(), await replyToAll(), await replyToAll()]
    expect(Math.max(...counts)).toBeLessThanOrEqual(4_096)
    expect(counts.reduce((sum, count) => sum + count)).toBe(COUNT)
    expect(results.filter(({ reply }) => reply !== undefined)).toHaveLength(COUNT)
    await expectIdle()
  })

  test('all fail when the server is unresponsive or disconnected', async () => {
    const results = Array.from({ length: COUNT }, (_, i) => send(`k${i}`))
    await flushPromises()
    await clock.advance(5_001)
    expect(results.every(({ error }) => error?.kind === 'unreachable')).toBe(true)
    const others = Array.from({ length: COUNT }, (_, i) => send(`k${i}`, 'L s.1'))
    await flushPromises()
    await client.down()
    expect(others.every(({ error }) => error?.kind === 'unreachable')).toBe(true)
    await expectIdle()
  })

  test('are resent on the next connection if retryable, including those not yet sent', async () => {
    const results = Array.from({ length: COUNT }, (_, i) => send(`k${i}`, 'R s.1 500'))
    await flushPromises()
    const lost = client.pending.map(() => client.take('EVALSHA'))
    client.isUp = false
    await client.down()
    for (const call of lost) await call.fail(new ClientError('CONNECTION', 'lost'))
    client.isUp = true
    await client.up()
    while (client.pending.length > 0) await replyToAll()
    expect(results.filter(({ reply }) => reply !== undefined)).toHaveLength(COUNT)
  })

  test('are acknowledged by replicas one call at a time, each with its own timeout', async () => {
    const replicaAck = { replicas: 1, timeoutMs: 1_000 }
    const results = Array.from({ length: 600 }, (_, i) =>
      pipeline.submit(`k${i}`, { ...rawOperation('A'), parse: ({ ackedReplicas }) => ackedReplicas, replicaAck }),
    )
    const counts: number[] = []
    for (await flushPromises(); client.pending.length > 0; ) {
      const [call, wait] = [client.take(counts.length === 0 ? 'EVAL' : 'EVALSHA'), client.take('WAIT')]
      counts.push(Number(call.args[2]))
      await clock.advance(1_500)
      await call.reply(`777000${'\n1'.repeat(Number(call.args[2]))}`)
      await wait.reply(1)
    }
    expect(counts).toEqual([128, 128, 128, 128, 88])
    expect(new Set(await Promise.all(results))).toEqual(new Set([1]))
  })

  test('fail when the pipeline is closed', async () => {
    const results = Array.from({ length: COUNT }, (_, i) => send(`k${i}`))
    await flushPromises()
    pipeline.close()
    await flushPromises()
    expect(results.every(({ error }) => error?.kind === 'refused')).toBe(true)
  })
})

describe('an uncached script', () => {
  test('is loaded transparently by resending the call with EVAL', async () => {
    const sent = send('k', 'Q')
    await flushPromises()
    await client.take('EVALSHA').fail(replyError('NOSCRIPT No matching script.'))
    const call = client.take('EVAL')
    expect(call.args).toEqual(['EVAL', SCRIPT.source, '1', 'k', 'Q', expect.stringMatching(/:$/)])
    await call.reply('777000\n1')
    expect(sent.reply?.fields).toEqual(['1'])
  })

  test('is not assumed for other errors, which are not retried', async () => {
    const sent = send()
    await flushPromises()
    await client.take('EVALSHA').fail(replyError('NOPERM no rights'))
    expect(client.pending).toEqual([])
    expect(sent.error).toMatchObject({ kind: 'refused', message: 'NOPERM no rights' })
  })
})

describe('within one batch', () => {
  test('a failed operation does not affect the others, even if their replies are strings', async () => {
    const [good, bad] = [send('a'), send('b')]
    await flushPromises()
    await client.take('EVALSHA').reply(['777000', '1 5', [-1, 'OOM no memory']])
    expect(good.reply?.fields).toEqual(['1', '5'])
    expect(bad.error).toMatchObject({ kind: 'unreachable', message: 'OOM no memory' })
  })

  test('an operation whose reply cannot be parsed does not affect the others', async () => {
    const failing = expect(pipeline.submit('a', { ...rawOperation('Q'), parse: () => JSON.parse('x') })).rejects.toThrow(SyntaxError)
    const good = send('b')
    await flushPromises()
    await client.take('EVALSHA').reply('777000\n1\n2')
    await failing
    expect(good.reply?.fields).toEqual(['2'])
  })

  test('a conflict is diagnosed before it is reported', async () => {
    const explained = new StoreFailure('conflict', 'it holds a list')
    ;({ client, send } = new ScriptPipelineFixture(async (key, { kind }) => {
      expect([key, kind]).toEqual(['k', 'conflict'])
      return explained
    }))
    const sent = send()
    await flushPromises()
    await client.take('EVALSHA').reply([777_000, [-1, 'WRONGTYPE Operation against a key']])
    expect(sent.error).toBe(explained)
  })
})

describe("the server's clock", () => {
  test('is bounded by the last round trip', async () => {
    expect(pipeline.hasAnswered).toBe(false)
    expect(pipeline.toLocalTimeLowerBound(5)).toBeNaN()
    send()
    await flushPromises()
    const sentAtMs = clock.now()
    await clock.advance(40)
    await client.take('EVALSHA').reply('50000000\n1')
    expect(pipeline.hasAnswered).toBe(true)
    expect(pipeline.toLocalTimeLowerBound(50_000)).toBe(sentAtMs)
    expect(pipeline.toLocalTimeLowerBound(49_000)).toBe(sentAtMs - 1_000)
  })

  test('does not date a notification that may have been sent before the clock was set back', async () => {
    for (const serverUs of [50_000_000, 51_000_000]) {
      await clock.advance(4_000)
      send()
      await flushPromises()
      await client.take('EVALSHA').reply(`${serverUs}\n1`)
    }
    expect(pipeline.toLocalTimeLowerBound(50_500)).toBeNaN()
    expect(pipeline.toLocalTimeLowerBound(55_000)).toBe(clock.now() + 4_000)
  })

  test('does not date a notification if the machine may have been paused since the last round trip', async () => {
    const completeRoundTrip = async (serverUs: number) => {
      send()
      await flushPromises()
      await client.take('EVALSHA').reply(`${serverUs}\n1`)
      await clock.advance(1)
    }
    await completeRoundTrip(50_000_000)
    const pausedAtMs = clock.now()
    Object.assign(clock, { missedMs: (sinceMs: number) => (sinceMs < pausedAtMs ? 6_000 : 0) })
    expect(pipeline.toLocalTimeLowerBound(50_025)).toBeNaN()
    await completeRoundTrip(56_001_000)
    expect(pipeline.toLocalTimeLowerBound(50_025)).toBe(pausedAtMs - 5_976)
  })

  test('is reset on disconnect, because another server may reply next', async () => {
    send()
    await flushPromises()
    await client.take('EVALSHA').reply('50000000\n1')
    send()
    await flushPromises()
    const late = client.take('EVALSHA')
    for (const watcher of client.watchers) watcher.down(new ClientError('CONNECTION', 'gone'))
    expect(pipeline.hasAnswered).toBe(true)
    expect(pipeline.toLocalTimeLowerBound(50_000)).toBeNaN()
    // This reply belongs to the previous connection.
    await late.reply('50000000\n1')
    expect(pipeline.toLocalTimeLowerBound(50_000)).toBeNaN()
    for (const watcher of client.watchers) watcher.up()
    send()
    await flushPromises()
    const sentAtMs = clock.now()
    await client.take('EVALSHA').reply('90000000\n1')
    expect(pipeline.toLocalTimeLowerBound(90_000)).toBe(sentAtMs)
  })

  test.each(['READONLY', 'MASTERDOWN', 'NOREPLICAS', 'LOADING'])(
    'refreshes the topology when the server is not a primary (%s)',
    async (code) => {
      send()
      await flushPromises()
      await client.take('EVALSHA').reply(['50000000', [-1, `${code} no`]])
      expect(client.refreshCount).toBe(1)
      send()
      await flushPromises()
      await client.take('EVALSHA').fail(new ClientError('REPLY', `${code} no`, code))
      expect(client.refreshCount).toBe(2)
      send()
      await flushPromises()
      await client.take('EVALSHA').reply(['50000000', [-1, 'OOM no']])
      expect(client.refreshCount).toBe(2)
    },
  )
})

describe('the process', () => {
  test('is kept alive while a request is in flight and for the linger period after it', async () => {
    expect(client.keepsAlive).toBeUndefined()
    send()
    expect(client.keepsAlive).toBe(true)
    await clock.advance(LINGER_MS + 1)
    await client.take('EVALSHA').reply('777000\n1')
    expect(client.keepsAlive).toBe(true)
    await clock.advance(LINGER_MS - 1)
    expect(client.keepsAlive).toBe(true)
    await clock.advance(1)
    expect(client.keepsAlive).toBe(false)
  })

  test('is kept alive by a request that is in flight when the linger period ends', async () => {
    await completeFirstRequest()
    await clock.advance(LINGER_MS - 1)
    send()
    await clock.advance(LINGER_MS)
    const second = client.take('EVALSHA')
    expect(client.keepsAlive).toBe(true)
    await second.reply('777000\n1')
    await expectIdle()
  })

  test('is also kept alive by a plain command', async () => {
    const reply = pipeline.commands.command(['INFO', 'memory'])
    expect(client.keepsAlive).toBe(true)
    await flushPromises()
    await client.take('INFO').reply('maxmemory:0')
    await expect(reply).resolves.toBe('maxmemory:0')
    await expectIdle()
    expect(clock.pending).toBe(0)
  })
})

describe('a plain command', () => {
  test('waits for the connection', async () => {
    client.isUp = false
    const reply = pipeline.commands.command(['INFO'])
    await flushPromises()
    expect([client.connectCount, client.pending]).toEqual([1, []])
    await client.up()
    await client.take('INFO').reply('x')
    await expect(reply).resolves.toBe('x')
  })

  test('fails when the connection fails', async () => {
    client.isUp = false
    const reply = expect(pipeline.commands.command(['INFO'])).rejects.toMatchObject({ kind: 'unreachable', message: 'connection lost' })
    await client.down()
    await reply
    await expectIdle()
    expect(clock.pending).toBe(0)
  })

  test('fails on an error reply', async () => {
    const reply = expect(pipeline.commands.command(['INFO'])).rejects.toMatchObject({ kind: 'refused' })
    await flushPromises()
    await client.take('INFO').fail(replyError('NOPERM no rights'))
    await reply
  })

  test('times out', async () => {
    await completeFirstRequest()
    const reply = expect(pipeline.commands.command(['SCAN', '0'])).rejects.toMatchObject({ message: 'SCAN: no response within 2000 ms' })
    await clock.advance(REQUEST_TIMEOUT_MS)
    await reply
    await expectIdle()
  })
})
