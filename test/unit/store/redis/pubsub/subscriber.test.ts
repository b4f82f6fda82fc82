import { beforeEach, describe, expect, test, vi } from 'vitest'
import { ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import { ScriptPipeline } from '../../../../../src/store/redis/pipeline/script-pipeline.js'
import { Keyspace } from '../../../../../src/store/redis/protocol/keys.js'
import { SERVER_ROUNDING_MS } from '../../../../../src/store/redis/protocol/replies.js'
import { Subscriber } from '../../../../../src/store/redis/pubsub/subscriber.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { getSessionId } from '../../../../../src/util/claim-id.js'
import { LINGER_MS } from '../../../../../src/util/process/keep-alive.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'
import { createSpyListener, signMessage } from '../../../../support/store/session-listener.js'

const SESSION = 'AAAAAAAAAAAAAAAAAAAAAA'
const ID = `${SESSION}.1`
const OTHER = 'BBBBBBBBBBBBBBBBBBBBBB'
/** Contains the SHA-1 of the session, because the channel name must not reveal the session. */
const CHANNEL = 'p:inbox:d088f3b187a0957d72b5d5645939bfc4302dffb8'
const NAME = 'n'
const SERVER_MS = 50_000

let clock: FakeClock
let client: FakeClient
let pipeline: ScriptPipeline
let subscriber: Subscriber
let warn: (code: string, message: string) => void

beforeEach(() => {
  clock = new FakeClock()
  client = new FakeClient()
  pipeline = new ScriptPipeline(client, clock, { source: 'the text', sha1: 'its-sha1' })
  warn = vi.fn()
  subscriber = new Subscriber(client, clock, new Keyspace('p:'), pipeline, true, (code, message) => warn(code, message))
})

/** Simulates a round trip that starts now, takes `roundTripMs` and reports the server time {@link SERVER_MS}. */
async function syncServerTime(roundTripMs = 0): Promise<number> {
  const sentAtMs = clock.now()
  void pipeline.submit('k', { kind: 'inspect', retryable: true, text: 'Q', parse: () => undefined })
  await flushPromises()
  await clock.advance(roundTripMs)
  await client.take('EVALSHA').reply(`${SERVER_MS}000\n1`)
  return sentAtMs
}

/** Delivers a message signed as the scripts sign it. */
const deliver = (payload: string) => client.channels.get(CHANNEL)?.message(signMessage(SESSION, payload))

test('extracts the session from the part of an id before the dot', () => {
  expect(getSessionId(ID)).toBe(SESSION)
})

describe('a session', () => {
  test('subscribes to its own channel', async () => {
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('-')
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    expect([...client.channels.keys()]).toEqual([CHANNEL])
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('p')
    expect(subscriber.listeners).toEqual([listener])
  })

  test('cannot be notified when notifications are disabled', async () => {
    subscriber = new Subscriber(client, clock, new Keyspace('p:'), pipeline, false, (code, message) => warn(code, message))
    await subscriber.addSession(SESSION, createSpyListener())
    expect(client.channels.size).toBe(0)
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('-')
  })

  test('is notified when its subscription is restored', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    client.channels.get(CHANNEL)?.restored()
    expect(listener.restored).toHaveBeenCalledTimes(1)
  })

  test('leaves no state behind after unsubscribing', async () => {
    const listener = createSpyListener()
    const unsubscribe = await subscriber.addSession(SESSION, listener)
    const channel = client.channels.get(CHANNEL)
    await unsubscribe()
    await unsubscribe()
    expect([client.channels.size, subscriber.listeners, subscriber.getWakeCode(SESSION, NAME)]).toEqual([0, [], '-'])
    // A message that was in flight.
    channel?.message(signMessage(SESSION, 'c 1'))
    expect(listener.changed).not.toHaveBeenCalled()
    await clock.advance(LINGER_MS)
    expect([client.keepsAlive, clock.pending]).toEqual([false, 0])
  })

  test('polls if it may not subscribe, and warns about the missing permission', async () => {
    client.subscribeError = replyError('NOPERM this user has no permissions to access one of the channels')
    await subscriber.addSession(SESSION, createSpyListener())
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('-')
    expect(warn).toHaveBeenCalledWith('NO_CHANNEL_RIGHT', expect.stringContaining('Grant the user &p:*'))
  })

  test.each([new ClientError('CONNECTION', 'reset'), replyError('ERR max number of clients reached')])(
    'polls until a failed subscription succeeds: %s',
    async (error) => {
      client.subscribeError = error
      const listener = createSpyListener()
      await subscriber.addSession(SESSION, listener)
      expect(subscriber.getWakeCode(SESSION, NAME)).toBe('-')
      expect(warn).not.toHaveBeenCalled()
      await clock.advance(60_000)
      expect(warn).toHaveBeenCalledExactlyOnceWith('NO_WAKE_UP', expect.stringContaining(error.message))
      expect(listener.restored).not.toHaveBeenCalled()
      client.subscribeError = undefined
      await clock.advance(30_000)
      // Waiters resend their requests, which tell the server how to notify them.
      expect(listener.restored).toHaveBeenCalledExactlyOnceWith(true)
      expect(subscriber.getWakeCode(SESSION, NAME)).toBe('p')
    },
  )

  test('waits at most a second for the subscription to be confirmed', async () => {
    let confirm = () => {}
    const { subscribe } = client
    client.subscribe = (...args) => new Promise<void>((resolve) => (confirm = resolve)).then(() => subscribe.apply(client, args))
    const listener = createSpyListener()
    const opened = subscriber.addSession(SESSION, listener)
    await clock.advance(1_000)
    await opened
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('-')
    confirm()
    await flushPromises()
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('p')
    expect(listener.restored).toHaveBeenCalledExactlyOnceWith(true)
  })

  test('stops retrying its subscription when the store is closed', async () => {
    client.subscribeError = new ClientError('CONNECTION', 'max number of clients reached')
    await subscriber.addSession(SESSION, createSpyListener())
    subscriber.close()
    await clock.advance(LINGER_MS)
    expect(clock.pending).toBe(0)
  })

  test('waits for the command connection, and fails if that connection fails', async () => {
    client.isUp = false
    const opening = expect(subscriber.addSession(SESSION, createSpyListener())).rejects.toMatchObject({
      name: 'StoreFailure',
      kind: 'unreachable',
    })
    await clock.advance(2_000)
    await client.down('reset')
    await opening
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('-')
    client.isUp = true
    await subscriber.addSession(SESSION, createSpyListener())
    expect(subscriber.getWakeCode(SESSION, NAME)).toBe('p')
  })
})

describe('a pushed grant', () => {
  test('is valid from the server time it carries, as bounded by the last round trip', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    const sentAtMs = await syncServerTime(100)
    await clock.advance(250)
    // 300 ms after the last known server time. At most 350 ms have passed locally since then.
    deliver(`g 1 1700000000000000 ${SERVER_MS + 300} 5000 1`)
    expect(listener.granted).toHaveBeenCalledWith(ID, {
      fencingToken: 1_700_000_000_000_000,
      validUntilMs: sentAtMs + 300 + 5_000 - SERVER_ROUNDING_MS,
      othersWait: true,
      // The server's clock is far behind this token.
      allowsHandoff: false,
    })
  })

  test('is never valid for longer than its lease counted from now', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    await syncServerTime()
    deliver(`g 1 7 ${SERVER_MS + 40} 5000 0`)
    expect(listener.granted).toHaveBeenCalledWith(ID, {
      fencingToken: 7,
      validUntilMs: clock.now() + 5_000,
      othersWait: false,
      allowsHandoff: true,
    })
  })

  test('is only a hint to poll if it is dated in the future, because the local clock may have been suspended', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    await syncServerTime()
    deliver(`g 1 7 ${SERVER_MS + 3_600_000} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })

  test('is only a hint to poll if it is too old to use', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    await syncServerTime()
    await clock.advance(6_000)
    deliver(`g 1 7 ${SERVER_MS + 500} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })

  test('is only a hint to poll before the first round trip, because its age is unknown', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    deliver(`g 1 7 ${SERVER_MS} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })

  test('is only a hint to poll if its token is not a safe integer', async () => {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    await syncServerTime()
    deliver(`g 1 9999999999999999 ${SERVER_MS} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })
})

test.each([
  [(SERVER_MS + 1) * 1_000 - 1, true],
  [(SERVER_MS + 1) * 1_000, false],
])('allows a handoff only if the token is not ahead of the server time: %d gives %s', async (token, canHandOn) => {
  const listener = createSpyListener()
  await subscriber.addSession(SESSION, listener)
  await syncServerTime()
  deliver(`g 1 ${token} ${SERVER_MS} 5000 0`)
  expect(listener.granted).toHaveBeenCalledWith(ID, expect.objectContaining({ fencingToken: token, allowsHandoff: canHandOn }))
})

test('forwards an othersWait notification', async () => {
  const listener = createSpyListener()
  await subscriber.addSession(SESSION, listener)
  deliver(`o 1`)
  expect(listener.othersWait.mock.calls).toEqual([[ID]])
  expect(listener.changed).not.toHaveBeenCalled()
})

test('forwards a change notification', async () => {
  const listener = createSpyListener()
  await subscriber.addSession(SESSION, listener)
  deliver(`c 1`)
  expect(listener.changed).toHaveBeenCalledWith(ID)
})

describe('ignores and counts messages that the scripts did not send to this session', () => {
  const grant = `g 1 7 ${SERVER_MS} 5000 0`

  test.each([
    '',
    ' ',
    'g',
    'hello',
    'c',
    'c ',
    'c  1',
    'c 1 ',
    'c 1\n',
    'x 1',
    'g 1',
    'g 1 1 2',
    'g 1 1 2 3',
    'g 1 1 2 3 2',
    'g 1 1 2 3 0 4',
    'g 1 -1 2 3 0',
    'g 1 1.5 2 3 0',
    'g 1 1 2 99999999999999999 0',
    'g 1 0x1 2 3 0',
    `g ${'x'.repeat(200)} 1 2 3 0`,
    'o',
    'o 1 ',
    `c ${'x'.repeat(200)}`,
    '\0\0\0',
    '{"type":"granted"}',
    'x'.repeat(1_000_000),
  ])('malformed, whether signed or not: %.60j', async (payload) => {
    expect(await deliverAndCollect(payload, signMessage(SESSION, payload))).toEqual([[], [], [], 2])
  })

  test.each([grant, 'c 1', 'o 1'])('with a missing or wrong signature: %s', async (payload) => {
    const signature = signMessage(SESSION, payload).slice(-40)
    const forged = [
      payload,
      `${payload} `,
      `${payload} ${'0'.repeat(40)}`,
      `${payload} ${signature.toUpperCase()}`,
      `${payload} ${signature}0`,
      `${payload} ${signature}\n`,
      ` ${payload} ${signature}`,
      `${payload.replace('1', '2')} ${signature}`,
      signMessage(OTHER, payload),
      signMessage('', payload),
      // Signed with the only values that the channel name reveals.
      signMessage(CHANNEL, payload),
      signMessage(CHANNEL.slice('p:inbox:'.length), payload),
    ]
    expect(await deliverAndCollect(...forged)).toEqual([[], [], [], forged.length])
  })

  async function deliverAndCollect(...messages: string[]) {
    const listener = createSpyListener()
    await subscriber.addSession(SESSION, listener)
    await syncServerTime()
    for (const message of messages) client.channels.get(CHANNEL)?.message(message)
    const { granted, changed, othersWait } = listener
    return [granted.mock.calls, changed.mock.calls, othersWait.mock.calls, subscriber.ignoredMessageCount]
  }
})

test('delivers a message only to the session that it addresses', async () => {
  const [target, other] = [createSpyListener(), createSpyListener()]
  await subscriber.addSession(SESSION, target)
  await subscriber.addSession(OTHER, other)
  deliver('c 1')
  expect(target.changed.mock.calls).toEqual([[ID]])
  expect(other.changed).not.toHaveBeenCalled()
})
