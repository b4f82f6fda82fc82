import { describe, expect, test } from 'vitest'
import { ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import { checkReplicaAck, getReplicaAck } from '../../../../../src/store/redis/pipeline/replica-ack-queue.js'
import { ScriptPipeline } from '../../../../../src/store/redis/pipeline/script-pipeline.js'
import type { OperationReply } from '../../../../../src/store/redis/protocol/replies.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'
import { rawOperation } from './script-pipeline-fixture.js'

describe('the WAIT timeout', () => {
  test.each([
    [60_000, 1_000],
    [6_000, 1_000],
    [5_999, 500],
    [3_000, 500],
    [600, 63],
    [20, 5],
    [2, 5],
    [1, 1_000],
  ])('for a lease of %i ms is %i ms', (ttlMs, timeoutMs) => {
    expect(getReplicaAck(2, ttlMs)).toEqual({ replicas: 2, timeoutMs })
  })

  test('is absent when no replicas are required', () => {
    expect(getReplicaAck(0, 1_000)).toBeUndefined()
    expect(getReplicaAck(undefined, 1_000)).toBeUndefined()
  })
})

describe('checking replica acknowledgments', () => {
  const replicaAck = { replicas: 2, timeoutMs: 500 }

  test.each([0, 1, undefined, Number.NaN])('throws for %j of 2', (ackedReplicas) => {
    expect(() => checkReplicaAck(replicaAck, ackedReplicas, 'lock')).toThrow(`only ${ackedReplicas || 0} of the 2 replicas`)
    expect(() => checkReplicaAck(replicaAck, ackedReplicas, 'lock')).toThrow(expect.objectContaining({ kind: 'refused' }))
    expect(() => checkReplicaAck(replicaAck, ackedReplicas, 'renewal')).toThrow(expect.objectContaining({ kind: 'unreachable' }))
  })

  test.each([2, 3])('accepts %i of 2', (ackedReplicas) => {
    expect(() => checkReplicaAck(replicaAck, ackedReplicas, 'lock')).not.toThrow()
  })
})

/** Creates a ScriptPipeline on a client whose replies the test controls. */
function createFixture(isCluster = false, batchLimit?: number) {
  const clock = new FakeClock()
  const client = Object.assign(new FakeClient(), { isCluster })
  const pipeline = new ScriptPipeline(client, clock, { source: 'text', sha1: 'sha' }, batchLimit)
  const send = (key: string, replicas = 0, ttlMs = 30_000) => {
    const state: { reply?: OperationReply; error?: any } = {}
    pipeline.submit(key, { ...rawOperation(key), replicaAck: getReplicaAck(replicas, ttlMs) }).then(
      (reply) => Object.assign(state, { reply }),
      (error) => Object.assign(state, { error }),
    )
    return state
  }
  /** Takes the next script call, whether EVAL or EVALSHA. */
  const call = () => client.take(client.pending[0] === 'EVAL' ? 'EVAL' : 'EVALSHA')
  const keysIn = (args: readonly string[]) => args.slice(3, 3 + Number(args[2]))
  return { clock, client, pipeline, send, call, keysIn }
}

const successReply = (count: number) => `777000${'\n1'.repeat(count)}`

describe('operations that require replica acknowledgment', () => {
  test('are sent after the other operations of the tick, with a WAIT for the highest replica count', async () => {
    const { client, send, call, keysIn } = createFixture()
    const results = [send('a', 1), send('b'), send('c', 2)]
    await flushPromises()
    expect(client.pending).toEqual(['EVALSHA', 'EVAL', 'WAIT'])
    const [plain, confirmed, wait] = [call(), call(), client.take('WAIT')]
    expect([keysIn(plain.args), keysIn(confirmed.args)]).toEqual([['b'], ['a', 'c']])
    expect(wait.args).toEqual(['WAIT', '2', '1000'])
    await plain.reply(successReply(1))
    await confirmed.reply(successReply(2))
    expect(results.map(({ reply }) => reply !== undefined)).toEqual([false, true, false])
    await wait.reply(2)
    expect(results.map(({ reply }) => reply?.ackedReplicas)).toEqual([2, undefined, 2])
  })

  test('accept a replica count returned as a string', async () => {
    const { client, send, call } = createFixture()
    const sent = send('a', 1)
    await flushPromises()
    await call().reply(successReply(1))
    await client.take('WAIT').reply('1')
    expect(sent.reply?.ackedReplicas).toBe(1)
  })

  test('count no replicas if the WAIT reply is not a number', async () => {
    const { client, send, call } = createFixture()
    const sent = send('a', 1)
    await flushPromises()
    await call().reply(successReply(1))
    await client.take('WAIT').reply(Object.create(null))
    expect(sent.reply?.ackedReplicas).toBeNaN()
  })

  test('have one call in flight at a time, and the next call batches the queued operations', async () => {
    const { client, send, call, keysIn } = createFixture()
    const first = send('a', 1)
    await flushPromises()
    const [script, wait] = [call(), client.take('WAIT')]
    const others = [send('b', 1), send('c', 2), send('d', 1, 600)]
    send('e')
    await flushPromises()
    expect(keysIn(call().args)).toEqual(['e'])
    expect(client.pending).toEqual([])
    await script.reply(successReply(1))
    await wait.reply(0)
    expect(first.reply?.ackedReplicas).toBe(0)
    // Excludes the operation with the shorter lease, which needs a shorter WAIT timeout.
    expect(keysIn(call().args)).toEqual(['b', 'c'])
    expect(client.take('WAIT').args).toEqual(['WAIT', '2', '1000'])
    expect(others.map(({ reply }) => reply)).toEqual([undefined, undefined, undefined])
  })

  test('are not overtaken by later operations on the same key', async () => {
    const { client, send, call, keysIn } = createFixture()
    send('a', 1)
    await flushPromises()
    const [script, wait] = [call(), client.take('WAIT')]
    send('b', 1, 600)
    send('c', 1)
    send('c')
    send('b')
    await flushPromises()
    expect(client.pending).toEqual([])
    await script.reply(successReply(1))
    await wait.reply(1)
    const [secondScript, secondWait] = [call(), client.take('WAIT')]
    expect(keysIn(secondScript.args)).toEqual(['b', 'b'])
    await secondScript.reply(successReply(2))
    await secondWait.reply(1)
    expect(keysIn(call().args)).toEqual(['c', 'c'])
  })

  test('use one call per name on a Cluster, with a few calls in flight at a time', async () => {
    const { client, send, call, keysIn } = createFixture(true)
    for (const key of ['a', 'b', 'c', 'd', 'e', 'a']) send(key, 1)
    await flushPromises()
    const calls = ['a', 'b', 'c', 'd'].map((key) => {
      const [one, wait] = [call(), client.take('WAIT')]
      // The call also declares the other keys of the name.
      expect(keysIn(one.args)[0]).toBe(key)
      return { one, wait }
    })
    expect(client.pending).toEqual([])
    // The two operations on this name were issued in the same tick, so they share a call.
    await calls[0]?.one.reply(successReply(2))
    await calls[0]?.wait.reply(1)
    expect(keysIn(call().args)[0]).toBe('e')
    client.take('WAIT')
    // Each name has at most one call in flight.
    send('b', 1)
    await calls[2]?.one.reply(successReply(1))
    await calls[2]?.wait.reply(1)
    expect(client.pending).toEqual([])
    await calls[1]?.one.reply(successReply(1))
    await calls[1]?.wait.reply(1)
    expect(keysIn(call().args)[0]).toBe('b')
  })

  test('respect the batch limit', async () => {
    const { client, send, call, keysIn } = createFixture(false, 2)
    for (const key of ['a', 'b', 'c']) send(key, 1)
    await flushPromises()
    const [script, wait] = [call(), client.take('WAIT')]
    expect(keysIn(script.args)).toEqual(['a', 'b'])
    await script.reply(successReply(2))
    await wait.reply(1)
    expect(keysIn(call().args)).toEqual(['c'])
  })

  test.each([
    ['a server', false, ['EVALSHA', 'EVALSHA']],
    ['each slot of a Cluster', true, ['EVALSHA', 'EVAL']],
  ])('send the script source until %s has replied once', async (_, isCluster, next) => {
    const { client, send, call } = createFixture(isCluster)
    const commands = []
    for (const key of ['a', 'a', 'b']) {
      send(key, 1)
      await flushPromises()
      commands.push(client.pending[0])
      const [script, wait] = [call(), client.take('WAIT')]
      await script.reply(successReply(1))
      await wait.reply(1)
    }
    expect(commands).toEqual(['EVAL', ...next])
    await client.down()
    await client.up()
    send('a', 1)
    await flushPromises()
    expect(client.pending).toEqual(['EVAL', 'WAIT'])
  })

  test.each([
    ['succeeded', 2, '1000'],
    ['timed out', 0, '5'],
  ])('repeat the WAIT after a NOSCRIPT error, and block only once if the first %s', async (_, ackedReplicas, timeoutMs) => {
    const { client, send, call } = createFixture()
    send('known', 1)
    await flushPromises()
    const [warmUp, warmUpWait] = [call(), client.take('WAIT')]
    await warmUp.reply(successReply(1))
    await warmUpWait.reply(1)
    const sent = send('a', 1)
    await flushPromises()
    const [script, wait] = [client.take('EVALSHA'), client.take('WAIT')]
    await script.fail(replyError('NOSCRIPT No matching script.'))
    await wait.reply(ackedReplicas)
    expect(sent.reply).toBeUndefined()
    await client.take('EVAL').reply(successReply(1))
    const repeatedWait = client.take('WAIT')
    expect(repeatedWait.args).toEqual(['WAIT', '1', timeoutMs])
    await repeatedWait.reply(1)
    expect(sent.reply?.ackedReplicas).toBe(1)
  })

  test("fail with the server's message if WAIT is not permitted", async () => {
    const { client, send, call } = createFixture()
    const sent = send('a', 1)
    await flushPromises()
    const [script, wait] = [call(), client.take('WAIT')]
    await script.reply(successReply(1))
    await wait.fail(replyError("NOPERM this user has no permissions to run the 'wait' command"))
    expect(sent.error).toMatchObject({ kind: 'refused', message: expect.stringContaining("'wait'") })
    send('b', 1)
    await flushPromises()
    expect(client.pending).toEqual(['EVAL', 'WAIT'])
  })

  test('fail when the connection is lost, including those not yet sent', async () => {
    const { client, send, call } = createFixture()
    const results = [send('a', 1)]
    await flushPromises()
    call()
    const wait = client.take('WAIT')
    results.push(send('b', 1))
    await client.down()
    expect(results.map(({ error }) => error?.kind)).toEqual(['unreachable', 'unreachable'])
    // If the library resends WAIT on the next connection, the reply counts all replicas.
    await wait.reply(9)
    await client.up()
    send('c', 1)
    await flushPromises()
    expect(client.pending).toEqual(['EVAL', 'WAIT'])
  })

  test('have a request timeout that is extended by the WAIT timeout', async () => {
    const { clock, client, send, call } = createFixture()
    send('warm')
    await flushPromises()
    await call().reply(successReply(1))
    const results = [send('a', 1)]
    await flushPromises()
    const script = call()
    client.take('WAIT')
    await script.reply(successReply(1))
    results.push(send('b', 1))
    await clock.advance(2_500)
    expect(results.map(({ error }) => error)).toEqual([undefined, undefined])
    await clock.advance(1_000)
    expect(results[0]?.error).toMatchObject({ kind: 'unreachable' })
    await clock.advance(3_000)
    expect(results[1]?.error).toMatchObject({ kind: 'unreachable' })
  })

  test('are rejected when the pipeline is closed', async () => {
    const { client, pipeline, send } = createFixture()
    const results = [send('a', 1)]
    await flushPromises()
    results.push(send('b', 1))
    pipeline.close()
    results.push(send('c', 1))
    await flushPromises()
    for (const { error } of results) expect(error).toMatchObject({ kind: 'refused', message: 'the store was closed' })
    await client.take('EVAL').fail(new ClientError('CLOSED', 'closed'))
    await client.take('WAIT').fail(new ClientError('CLOSED', 'closed'))
    expect(client.pending).toEqual([])
  })
})

describe('without evidence of a single server', () => {
  /** Sends a burst, and leaves the question for evidence unanswered. */
  async function sendBurst() {
    const fixture = createFixture()
    const { client, send, call } = fixture
    client.isSingleServer = false
    const results = [send('a', 1), send('b', 2), send('c', 1)]
    await flushPromises()
    while (client.pending.length > 4) expect(call().args[1]).toContain('halocksmith server')
    expect(client.pending).toEqual(['EVAL', 'EVALSHA', 'EVALSHA', 'WAIT'])
    return { ...fixture, results, calls: [call(), call(), call()] as const, wait: client.take('WAIT') }
  }

  test('each lock of a burst has its own call, and one WAIT follows them all', async () => {
    const { client, send, keysIn, results, calls, wait } = await sendBurst()
    expect([calls.map(({ args }) => keysIn(args)), wait.args]).toEqual([
      [['a'], ['b'], ['c']],
      ['WAIT', '2', '1000'],
    ])

    send('d', 1)
    for (const call of calls) await call.reply(successReply(1))
    expect([results, client.pending]).toEqual([[{}, {}, {}], []])
    await wait.reply(2)
    expect(results.map(({ reply }) => reply?.ackedReplicas)).toEqual([2, 2, 2])
    expect(client.pending).toEqual(['EVALSHA', 'WAIT'])
  })

  test('a call that is repeated does not count the WAIT that came before it', async () => {
    const { client, call, results, calls, wait } = await sendBurst()
    await calls[0].reply(successReply(1))
    await calls[1].fail(replyError('NOSCRIPT No matching script.'))
    await calls[2].reply(successReply(1))
    await wait.reply(2)

    await call().reply(successReply(1))
    await client.take('WAIT').reply(0)
    expect(results.map(({ reply }) => reply?.ackedReplicas)).toEqual([2, 0, 2])
  })

  test('a refused WAIT fails all calls', async () => {
    const { results, calls, wait } = await sendBurst()
    for (const call of calls) await call.reply(successReply(1))
    await wait.fail(replyError("ERR unknown command 'WAIT'"))
    expect(results.map(({ error }) => error?.kind)).toEqual(['refused', 'refused', 'refused'])
  })
})
