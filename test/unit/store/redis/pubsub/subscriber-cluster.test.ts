import { beforeEach, describe, expect, test, vi } from 'vitest'
import { type ChannelListener, ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import { ScriptPipeline } from '../../../../../src/store/redis/pipeline/script-pipeline.js'
import { Keyspace } from '../../../../../src/store/redis/protocol/keys.js'
import { Subscriber } from '../../../../../src/store/redis/pubsub/subscriber.js'
import type { ClaimReply } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'
import { createSpyListener, signMessage } from '../../../../support/store/session-listener.js'

/** On a Cluster a session is notified by PUBLISH at first, and by SPUBLISH once it has subscribed on the node that owns the name. */

const SESSION = 'AAAAAAAAAAAAAAAAAAAAAA'
const KEYS = new Keyspace('p:')
const DIGEST = KEYS.inboxChannel(SESSION).slice('p:inbox:'.length)
const WAITING: ClaimReply = { status: 'waiting', ticket: 1, nextEndMs: 1 }

class ClusterClient extends FakeClient {
  readonly isCluster = true
  override wake = 'spublish' as const
  readonly sharded = new Map<string, ChannelListener>()
  shardedError: unknown

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.shardedError !== undefined) throw this.shardedError
    this.sharded.set(channel, listener)
    return async () => void this.sharded.delete(channel)
  }
}

let clock: FakeClock
let client: ClusterClient
let subscriber: Subscriber
const listener = createSpyListener()

beforeEach(async () => {
  vi.clearAllMocks()
  clock = new FakeClock()
  client = new ClusterClient()
  const pipeline = new ScriptPipeline(client, clock, { source: 'the text', sha1: 'its-sha1' })
  subscriber = new Subscriber(client, clock, KEYS, pipeline, true, () => {})
  await subscriber.addSession(SESSION, listener)
})

async function enqueue(name: string, id = `${SESSION}.1`, reply: ClaimReply = WAITING): Promise<void> {
  await subscriber.subscribeShardedIfWaiting({ id, name }, Promise.resolve(reply))
  await flushPromises()
}

test('is reachable by PUBLISH from the start', () => {
  expect([...client.channels.keys()]).toEqual([`p:inbox:${DIGEST}`])
  expect(subscriber.getWakeCode(SESSION, 'n')).toBe('c')
})

test('treats a pushed grant as a hint, because the clock bound of one node does not apply to another', () => {
  client.channels.get(`p:inbox:${DIGEST}`)?.message(signMessage(SESSION, 'g 1 7 1000 5000 0'))
  expect(listener.changed).toHaveBeenCalledWith(`${SESSION}.1`)
  expect(listener.granted).not.toHaveBeenCalled()
})

describe('a waiting claim', () => {
  test('is resent once the sharded subscription is active, and is then notified by SPUBLISH', async () => {
    await enqueue('a{b')
    expect([...client.sharded.keys()]).toEqual([`p:{a%7Bb}:inbox:${DIGEST}`])
    expect(listener.changed).toHaveBeenCalledExactlyOnceWith(`${SESSION}.1`)
    expect(subscriber.getWakeCode(SESSION, 'a{b')).toBe('s')
    expect(subscriber.getWakeCode(SESSION, 'other')).toBe('c')
    client.sharded.get(`p:{a%7Bb}:inbox:${DIGEST}`)?.message(signMessage(SESSION, 'c 2'))
    expect(listener.changed).toHaveBeenLastCalledWith(`${SESSION}.2`)
  })

  test('is resent when the subscription is restored', async () => {
    await enqueue('n')
    await enqueue('n', `${SESSION}.2`)
    client.sharded.get(`p:{n}:inbox:${DIGEST}`)?.restored()
    expect(listener.changed).toHaveBeenLastCalledWith(`${SESSION}.2`)
  })

  test.each(['granted', 'busy'])('is the only kind that subscribes: a %s claim does not', async (status) => {
    await enqueue('n', undefined, { status } as ClaimReply)
    expect(client.sharded.size).toBe(0)
  })

  test('falls back to PUBLISH while the node is unreachable, and subscribes on the next attempt', async () => {
    client.shardedError = new ClientError('CONNECTION', 'reset')
    await enqueue('n')
    expect(subscriber.getWakeCode(SESSION, 'n')).toBe('c')
    client.shardedError = undefined
    await enqueue('n')
    expect(subscriber.getWakeCode(SESSION, 'n')).toBe('s')
  })

  test.each(["ERR unknown command 'SSUBSCRIBE'", 'NOPERM no permissions'])(
    'falls back to PUBLISH permanently after %s',
    async (message) => {
      client.shardedError = replyError(message)
      await enqueue('n')
      client.shardedError = undefined
      await enqueue('n')
      expect(client.sharded.size).toBe(0)
    },
  )
})

test('keeps sharded subscriptions for at most 1,000 names, and only while they have waiters', async () => {
  for (let i = 0; i < 1_001; i++) await enqueue(`n${i}`)
  expect(client.sharded.size).toBe(1_000)
  expect(subscriber.getWakeCode(SESSION, 'n1000')).toBe('c')
  await clock.advance(40_000)
  expect(subscriber.getWakeCode(SESSION, 'n7')).toBe('s')
  await clock.advance(50_000)
  await flushPromises()
  expect([...client.sharded.keys()]).toEqual([`p:{n7}:inbox:${DIGEST}`])
  await clock.advance(120_000)
  await flushPromises()
  expect(client.sharded.size).toBe(0)
  expect(clock.pending).toBe(0)
})

test('removes all subscriptions when the session unsubscribes', async () => {
  const unsubscribe = await subscriber.addSession(SESSION, listener)
  await enqueue('n')
  await unsubscribe()
  await flushPromises()
  expect([client.channels.size, client.sharded.size]).toEqual([0, 0])
})
