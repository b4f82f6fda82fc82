/** Cases: subscriptions and their messages. */

import assert from 'node:assert/strict'
import type { ChannelListener, RedisClient } from '../../../../store/redis/clients/index.js'
import {
  assertClientError,
  type ClientCase,
  type ClientCases,
  noopListener,
  RecordingListener,
  waitUntil,
  waitUntilResponsive,
} from '../fixture.js'

export const receiverCountCases: ClientCases = {
  'the number of receivers that a script sees counts the subscriber': async ({ client, channel }) => {
    await client.subscribe(channel, noopListener)
    const publish = "return redis.call('PUBLISH', ARGV[1], 'x')"
    assert.equal(await client.command(['EVAL', publish, '0', channel], channel), 1)
  },
}

export const pubsubCases: ClientCases = {
  ...receiverCountCases,

  'a subscriber hears what is published, in order, and only on its channel': async (scene) => {
    const mine = new RecordingListener()
    const other = new RecordingListener()
    await scene.client.subscribe(scene.channel, mine)
    await scene.client.subscribe(`${scene.channel}:other`, other)
    const texts = ['1', 'ünïcödé 鍵 🔒', '', '3']
    for (const text of texts) await scene.command('PUBLISH', scene.channel, text)
    await scene.command('PUBLISH', `${scene.channel}:other`, 'x')
    await waitUntil('all is heard', () => mine.received.length >= 4 && other.received.length >= 1)
    assert.deepEqual([mine.received, other.received], [texts, ['x']])
    assert.deepEqual([mine.restoreCount, other.restoreCount], [0, 0])
  },

  'commands and messages do not disturb each other': async (scene) => {
    const { client, channel } = scene
    const recorder = new RecordingListener()
    await client.subscribe(channel, recorder)
    const publish = "redis.call('PUBLISH', ARGV[1], ARGV[2]) return {ARGV[2], 'message', 'channel'}"
    const numbers = Array.from({ length: 300 }, (_, index) => String(index))
    const replies = await Promise.all(numbers.map((number) => client.command(['EVAL', publish, '0', channel, number], channel)))
    assert.deepEqual(
      replies,
      numbers.map((number) => [number, 'message', 'channel']),
    )
    await waitUntil('all is heard', () => recorder.received.length >= numbers.length)
    if (!scene.preservesOrder) recorder.received.sort((one, other) => Number(one) - Number(other))
    assert.deepEqual(recorder.received, numbers)
  },

  'two subscribers of one channel are told both, until each ends': async (scene) => {
    const [first, second] = [new RecordingListener(), new RecordingListener()]
    const end = await scene.client.subscribe(scene.channel, first)
    const endSecond = await scene.client.subscribe(scene.channel, second)
    await scene.command('PUBLISH', scene.channel, '1')
    await waitUntil('both hear', () => first.received.length === 1 && second.received.length === 1)
    await end()
    await scene.command('PUBLISH', scene.channel, '2')
    await waitUntil('the other hears', () => second.received.length === 2)
    await endSecond()
    assert.equal(await scene.command('PUBLISH', scene.channel, '3'), 0)
    assert.deepEqual([first.received, second.received], [['1'], ['1', '2']])
  },

  'who unsubscribed may subscribe again': async (scene) => {
    const recorder = new RecordingListener()
    for (const text of ['1', '2']) {
      const end = await scene.client.subscribe(scene.channel, recorder)
      await scene.command('PUBLISH', scene.channel, text)
      await waitUntil('it is heard', () => recorder.received.includes(text))
      await end()
      await end()
      assert.equal(await scene.command('PUBLISH', scene.channel, 'nobody'), 0)
    }
    assert.deepEqual(scene.getReceived(recorder), ['1', '2'])
    assert.equal(await scene.client.command(['PING']), 'PONG')
  },

  'a subscription is restored after a lost connection, and says so': async (scene) => {
    const [kept, ended] = [new RecordingListener(), new RecordingListener()]
    await scene.client.subscribe(scene.channel, kept)
    const end = await scene.client.subscribe(`${scene.channel}:ended`, ended)
    await end()
    for (const round of [1, 2]) {
      await scene.killConnections()
      await waitUntil('it is restored', () => kept.restoreCount >= round)
      assert.equal(await scene.command('PUBLISH', scene.channel, String(round)), 1)
      await waitUntil('it is heard', () => kept.received.length >= round)
    }
    assert.deepEqual(scene.getReceived(kept), ['1', '2'])
    assert.equal(await scene.command('PUBLISH', `${scene.channel}:ended`, 'x'), 0)
    assert.deepEqual([ended.received, ended.restoreCount], [[], 0])
    await waitUntilResponsive(scene.client)
  },

  'close() ends subscriptions and the connections that the port opened': async (scene) => {
    const count = async (): Promise<number> =>
      String(await scene.command('CLIENT', 'LIST'))
        .trim()
        .split('\n').length
    const before = await count()
    await scene.client.subscribe(scene.channel, noopListener)
    await scene.client.close()
    await waitUntil('nobody listens', async () => (await scene.command('PUBLISH', scene.channel, 'x')) === 0)
    await waitUntil('no connection is left over', async () => (await count()) <= before)
    if (scene.ownerPing) assert.equal(await scene.ownerPing(), 'PONG')
  },
}

export const shardedPubsubCases: ClientCases = {
  'a sharded subscriber hears what a script publishes, and is counted': async ({ client }) => {
    const [mine, other] = [new RecordingListener(), new RecordingListener()]
    const end = await sharded(client, '{a}:mine', mine)
    await sharded(client, '{b}:other', other)
    const publish = "return redis.call('SPUBLISH', KEYS[1], ARGV[1])"
    for (const text of ['1', '2']) assert.equal(await client.command(['EVAL', publish, '1', '{a}:mine', text], '{a}:mine'), 1)
    assert.equal(await client.command(['EVAL', publish, '1', '{b}:other', '3'], '{b}:other'), 1)
    await waitUntil('all is heard', () => mine.received.length >= 2 && other.received.length >= 1)
    assert.deepEqual([mine.received, other.received], [['1', '2'], ['3']])
    await end()
    assert.equal(await client.command(['EVAL', publish, '1', '{a}:mine', '4'], '{a}:mine'), 0)
  },

  'a sharded subscription is restored after a lost connection, and says so': async (scene) => {
    const recorder = new RecordingListener()
    await sharded(scene.client, '{a}:kept', recorder)
    await scene.killConnections()
    await waitUntil('it is restored', () => recorder.restoreCount >= 1)
    await waitUntilResponsive(scene.client)
    assert.equal(await scene.client.command(['SPUBLISH', '{a}:kept', 'x'], '{a}:kept'), 1)
    await waitUntil('it is heard', () => recorder.received.length >= 1)
    assert.deepEqual(recorder.received, ['x'])
  },
}

function sharded(client: RedisClient, channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
  assert.ok(client.subscribeSharded, 'it has no subscribeSharded()')
  return client.subscribeSharded(channel, listener)
}

export const rejectsSubscribeCase: ClientCase = async ({ client }) => {
  await assertClientError(client.subscribe('channel', noopListener), 'CONNECTION')
}
