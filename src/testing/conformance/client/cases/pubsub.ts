/** Client adapter conformance cases for Pub/Sub. */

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
  'counts the subscriber among the receivers of a PUBLISH from a script': async ({ client, channel }) => {
    await client.subscribe(channel, noopListener)
    const publish = "return redis.call('PUBLISH', ARGV[1], 'x')"
    assert.equal(await client.command(['EVAL', publish, '0', channel], channel), 1)
  },
}

export const pubsubCases: ClientCases = {
  ...receiverCountCases,

  'delivers messages in order, and only to the subscribers of their channel': async (fixture) => {
    const recorder = new RecordingListener()
    const other = new RecordingListener()
    await fixture.client.subscribe(fixture.channel, recorder)
    await fixture.client.subscribe(`${fixture.channel}:other`, other)
    const messages = ['1', 'ünïcödé 鍵 🔒', '', '3']
    for (const message of messages) await fixture.command('PUBLISH', fixture.channel, message)
    await fixture.command('PUBLISH', `${fixture.channel}:other`, 'x')
    await waitUntil('all messages arrive', () => recorder.received.length >= 4 && other.received.length >= 1)
    assert.deepEqual([recorder.received, other.received], [messages, ['x']])
    assert.deepEqual([recorder.restoreCount, other.restoreCount], [0, 0])
  },

  'keeps command replies and messages apart': async (fixture) => {
    const { client, channel } = fixture
    const recorder = new RecordingListener()
    await client.subscribe(channel, recorder)
    const publish = "redis.call('PUBLISH', ARGV[1], ARGV[2]) return {ARGV[2], 'message', 'channel'}"
    const numbers = Array.from({ length: 300 }, (_, index) => String(index))
    const replies = await Promise.all(numbers.map((number) => client.command(['EVAL', publish, '0', channel, number], channel)))
    const expected = numbers.map((number) => [number, 'message', 'channel'])
    assert.deepEqual(replies, expected)
    await waitUntil('all messages arrive', () => recorder.received.length >= numbers.length)
    if (!fixture.preservesOrder) recorder.received.sort((a, b) => Number(a) - Number(b))
    assert.deepEqual(recorder.received, numbers)
  },

  'delivers to two subscribers of one channel until each unsubscribes': async (fixture) => {
    const [first, second] = [new RecordingListener(), new RecordingListener()]
    const unsubscribe = await fixture.client.subscribe(fixture.channel, first)
    const unsubscribeSecond = await fixture.client.subscribe(fixture.channel, second)
    await fixture.command('PUBLISH', fixture.channel, '1')
    await waitUntil('both subscribers receive the message', () => first.received.length === 1 && second.received.length === 1)
    await unsubscribe()
    await fixture.command('PUBLISH', fixture.channel, '2')
    await waitUntil('the second subscriber receives the message', () => second.received.length === 2)
    await unsubscribeSecond()
    assert.equal(await fixture.command('PUBLISH', fixture.channel, '3'), 0)
    assert.deepEqual([first.received, second.received], [['1'], ['1', '2']])
  },

  'allows subscribing again after unsubscribing': async (fixture) => {
    const recorder = new RecordingListener()
    for (const message of ['1', '2']) {
      const unsubscribe = await fixture.client.subscribe(fixture.channel, recorder)
      await fixture.command('PUBLISH', fixture.channel, message)
      await waitUntil('the message arrives', () => recorder.received.includes(message))
      await unsubscribe()
      await unsubscribe()
      assert.equal(await fixture.command('PUBLISH', fixture.channel, 'nobody'), 0)
    }
    assert.deepEqual(fixture.getReceived(recorder), ['1', '2'])
    assert.equal(await fixture.client.command(['PING']), 'PONG')
  },

  'resubscribes after a lost connection and calls restored()': async (fixture) => {
    const [active, unsubscribed] = [new RecordingListener(), new RecordingListener()]
    await fixture.client.subscribe(fixture.channel, active)
    const unsubscribe = await fixture.client.subscribe(`${fixture.channel}:ended`, unsubscribed)
    await unsubscribe()
    for (const round of [1, 2]) {
      await fixture.killConnections()
      await waitUntil('restored() is called', () => active.restoreCount >= round)
      assert.equal(await fixture.command('PUBLISH', fixture.channel, String(round)), 1)
      await waitUntil('the message arrives', () => active.received.length >= round)
    }
    assert.deepEqual(fixture.getReceived(active), ['1', '2'])
    assert.equal(await fixture.command('PUBLISH', `${fixture.channel}:ended`, 'x'), 0)
    assert.deepEqual([unsubscribed.received, unsubscribed.restoreCount], [[], 0])
    await waitUntilResponsive(fixture.client)
  },

  'ends subscriptions and closes its own connections on close()': async (fixture) => {
    const listConnections = async () => String(await fixture.command('CLIENT', 'LIST')).trim()
    const countConnections = async () => (await listConnections()).split('\n').length
    const before = await countConnections()
    await fixture.client.subscribe(fixture.channel, noopListener)
    await fixture.client.close()
    await waitUntil('the channel has no subscribers', async () => (await fixture.command('PUBLISH', fixture.channel, 'x')) === 0)
    await waitUntil("the adapter's connections are closed", async () => (await countConnections()) <= before)
    if (fixture.ownerPing) assert.equal(await fixture.ownerPing(), 'PONG')
  },
}

export const shardedPubsubCases: ClientCases = {
  'delivers an SPUBLISH from a script to a sharded subscriber, which counts as a receiver': async ({ client }) => {
    const [recorder, other] = [new RecordingListener(), new RecordingListener()]
    const unsubscribe = await subscribeSharded(client, '{a}:mine', recorder)
    await subscribeSharded(client, '{b}:other', other)
    const publish = "return redis.call('SPUBLISH', KEYS[1], ARGV[1])"
    for (const message of ['1', '2']) assert.equal(await client.command(['EVAL', publish, '1', '{a}:mine', message], '{a}:mine'), 1)
    assert.equal(await client.command(['EVAL', publish, '1', '{b}:other', '3'], '{b}:other'), 1)
    await waitUntil('all messages arrive', () => recorder.received.length >= 2 && other.received.length >= 1)
    assert.deepEqual([recorder.received, other.received], [['1', '2'], ['3']])
    await unsubscribe()
    assert.equal(await client.command(['EVAL', publish, '1', '{a}:mine', '4'], '{a}:mine'), 0)
  },

  'resubscribes to a sharded channel after a lost connection and calls restored()': async (fixture) => {
    const recorder = new RecordingListener()
    await subscribeSharded(fixture.client, '{a}:kept', recorder)
    await fixture.killConnections()
    await waitUntil('restored() is called', () => recorder.restoreCount >= 1)
    await waitUntilResponsive(fixture.client)
    assert.equal(await fixture.client.command(['SPUBLISH', '{a}:kept', 'x'], '{a}:kept'), 1)
    await waitUntil('the message arrives', () => recorder.received.length >= 1)
    assert.deepEqual(recorder.received, ['x'])
  },
}

function subscribeSharded(client: RedisClient, channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
  assert.ok(client.subscribeSharded, 'the adapter must implement subscribeSharded()')
  return client.subscribeSharded(channel, listener)
}

export const rejectsSubscribeCase: ClientCase = async ({ client }) => {
  await assertClientError(client.subscribe('channel', noopListener), 'CONNECTION')
}
