import { beforeEach, describe, expect, test, vi } from 'vitest'
import { ClientError, replyError } from '../../../../src/store/redis/clients/client.js'
import { Exchange } from '../../../../src/store/redis/exchange.js'
import { Inbox } from '../../../../src/store/redis/inbox.js'
import { Keyspace } from '../../../../src/store/redis/keys.js'
import { GREETING } from '../../../../src/store/redis/message.js'
import { SERVER_ROUNDING_MS } from '../../../../src/store/redis/replies.js'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { sessionOf } from '../../../../src/util/claim-id.js'
import { LINGER_MS } from '../../../../src/util/keep-alive.js'
import { FakeClient } from '../../../support/clients/fake-client.js'
import { turn } from '../../../support/store/fake-store.js'
import { makeListener, sealed } from '../../../support/store/session-listener.js'

const SESSION = 'AAAAAAAAAAAAAAAAAAAAAA'
const ID = `${SESSION}.1`
const OTHER = 'BBBBBBBBBBBBBBBBBBBBBB'
/** The SHA-1 of the session, which nobody is to learn from the channel. */
const CHANNEL = 'p:inbox:d088f3b187a0957d72b5d5645939bfc4302dffb8'
const NAME = 'n'
const SERVER_MS = 50_000

let clock: FakeClock
let client: FakeClient
let exchange: Exchange
let inbox: Inbox
let warn: (code: string, message: string) => void

beforeEach(() => {
  clock = new FakeClock()
  client = new FakeClient()
  exchange = new Exchange(client, clock, { source: 'the text', sha1: 'its-sha1' })
  warn = vi.fn()
  inbox = new Inbox(client, clock, new Keyspace('p:'), exchange, true, (code, message) => warn(code, message))
})

/** An exchange with the server in which its time was {@link SERVER_MS}, sent at this moment and answered `tookMs` later. */
async function exchangeTime(tookMs = 0): Promise<number> {
  const sentAtMs = clock.now()
  void exchange.send('k', 'Q', () => undefined)
  await turn()
  await clock.advance(tookMs)
  await client.take('EVALSHA').reply(`${SERVER_MS}000\n1`)
  return sentAtMs
}

/** As the scripts say it. */
const hear = (words: string) => client.channels.get(CHANNEL)?.message(sealed(SESSION, words))

test('the session of an id is what stands before its dot', () => {
  expect(sessionOf(ID)).toBe(SESSION)
})

describe('a session', () => {
  test('hears on a channel of its own', async () => {
    expect(inbox.wakeOf(SESSION, NAME)).toBe('-')
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    expect([...client.channels.keys()]).toEqual([CHANNEL])
    expect(inbox.wakeOf(SESSION, NAME)).toBe('p')
    expect(inbox.listeners).toEqual([listener])
  })

  test('can not be woken where nothing is pushed', async () => {
    inbox = new Inbox(client, clock, new Keyspace('p:'), exchange, false, (code, message) => warn(code, message))
    await inbox.open(SESSION, makeListener())
    expect(client.channels.size).toBe(0)
    expect(inbox.wakeOf(SESSION, NAME)).toBe('-')
  })

  test('is told when its subscription was away for a while', async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    client.channels.get(CHANNEL)?.restored()
    expect(listener.restored).toHaveBeenCalledTimes(1)
  })

  test('leaves no trace when it has left', async () => {
    const listener = makeListener()
    const leave = await inbox.open(SESSION, listener)
    const channel = client.channels.get(CHANNEL)
    await leave()
    await leave()
    expect([client.channels.size, inbox.listeners, inbox.wakeOf(SESSION, NAME)]).toEqual([0, [], '-'])
    // A message that was under way.
    channel?.message(sealed(SESSION, 'c 1'))
    expect(listener.changed).not.toHaveBeenCalled()
    await clock.advance(LINGER_MS)
    expect([client.keepsAlive, clock.pending]).toEqual([false, 0])
  })

  test('that is without the right to subscribe polls, and the operator is told what is missing', async () => {
    client.subscribeError = replyError('NOPERM this user has no permissions to access one of the channels')
    await inbox.open(SESSION, makeListener())
    expect(inbox.wakeOf(SESSION, NAME)).toBe('-')
    expect(warn).toHaveBeenCalledWith('NO_CHANNEL_RIGHT', expect.stringContaining('grant the user &p:*'))
  })

  test.each([new ClientError('CONNECTION', 'reset'), replyError('ERR max number of clients reached')])(
    'whose subscription can not be had polls, until it is had: %s',
    async (error) => {
      client.subscribeError = error
      const listener = makeListener()
      await inbox.open(SESSION, listener)
      expect(inbox.wakeOf(SESSION, NAME)).toBe('-')
      expect(warn).not.toHaveBeenCalled()
      await clock.advance(60_000)
      expect(warn).toHaveBeenCalledExactlyOnceWith('NO_WAKE_UP', expect.stringContaining(error.message))
      expect(listener.restored).not.toHaveBeenCalled()
      client.subscribeError = undefined
      await clock.advance(30_000)
      // Whoever waits asks again, and says how to wake him.
      expect(listener.restored).toHaveBeenCalledExactlyOnceWith(true)
      expect(inbox.wakeOf(SESSION, NAME)).toBe('p')
    },
  )

  test('whose subscription is not answered waits for it no longer than a second', async () => {
    let confirm = () => {}
    const { subscribe } = client
    client.subscribe = (...args) => new Promise<void>((resolve) => (confirm = resolve)).then(() => subscribe.apply(client, args))
    const listener = makeListener()
    const opened = inbox.open(SESSION, listener)
    await clock.advance(1_000)
    await opened
    expect(inbox.wakeOf(SESSION, NAME)).toBe('-')
    confirm()
    await turn()
    expect(inbox.wakeOf(SESSION, NAME)).toBe('p')
    expect(listener.restored).toHaveBeenCalledExactlyOnceWith(true)
  })

  test('without a connection for commands waits for one, and fails with it', async () => {
    client.isUp = false
    const opening = expect(inbox.open(SESSION, makeListener())).rejects.toMatchObject({ name: 'StoreFailure', kind: 'unreachable' })
    await clock.advance(2_000)
    await client.down('reset')
    await opening
    expect(inbox.wakeOf(SESSION, NAME)).toBe('-')
    client.isUp = true
    await inbox.open(SESSION, makeListener())
    expect(inbox.wakeOf(SESSION, NAME)).toBe('p')
  })
})

describe('a grant', () => {
  test("counts from the server's time in it, as far as our last exchange bounds that", async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    const sentAtMs = await exchangeTime(100)
    await clock.advance(250)
    // 300 ms after the server's time that we know; at most 350 have passed here since.
    hear(`g 1 1700000000000000 ${SERVER_MS + 300} 5000 1`)
    expect(listener.granted).toHaveBeenCalledWith(ID, {
      fencingToken: 1_700_000_000_000_000,
      validUntilMs: sentAtMs + 300 + 5_000 - SERVER_ROUNDING_MS,
      othersWait: true,
      // The server's clock stands far behind this token.
      canHandOn: false,
    })
  })

  test('never counts for longer than from now', async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    await exchangeTime()
    hear(`g 1 7 ${SERVER_MS + 40} 5000 0`)
    expect(listener.granted).toHaveBeenCalledWith(ID, {
      fencingToken: 7,
      validUntilMs: clock.now() + 5_000,
      othersWait: false,
      canHandOn: true,
    })
  })

  test('that seems to come from the future is a hint to ask: our clock may have stood still', async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    await exchangeTime()
    hear(`g 1 7 ${SERVER_MS + 3_600_000} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })

  test('that is too old to be used is a hint to ask', async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    await exchangeTime()
    await clock.advance(6_000)
    hear(`g 1 7 ${SERVER_MS + 500} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })

  test('before any exchange is a hint to ask: nothing bounds its age', async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    hear(`g 1 7 ${SERVER_MS} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })

  test('with a token beyond what a number holds is a hint to ask', async () => {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    await exchangeTime()
    hear(`g 1 9999999999999999 ${SERVER_MS} 5000 0`)
    expect(listener.granted).not.toHaveBeenCalled()
    expect(listener.changed).toHaveBeenCalledWith(ID)
  })
})

test.each([
  [(SERVER_MS + 1) * 1_000 - 1, true],
  [(SERVER_MS + 1) * 1_000, false],
])('the token %d can be counted on from: %s, as the server is no further in time', async (token, canHandOn) => {
  const listener = makeListener()
  await inbox.open(SESSION, listener)
  await exchangeTime()
  hear(`g 1 ${token} ${SERVER_MS} 5000 0`)
  expect(listener.granted).toHaveBeenCalledWith(ID, expect.objectContaining({ fencingToken: token, canHandOn }))
})

describe('a greeting', () => {
  /** What is sent for it, and answered with this. */
  async function greet(reply: string) {
    inbox.greet(SESSION, NAME)
    await turn()
    const sent = client.open.length === 0 ? undefined : client.take('EVALSHA')
    await sent?.reply(`${SERVER_MS}000\n${reply}`)
    return sent?.args.slice(2)
  }

  test('is said where the client looks for a message, and is no news', async () => {
    await inbox.open(SESSION, makeListener())
    expect(await greet('1')).toBeUndefined()
    client.looksForMessage = true
    expect(await greet('1')).toEqual(['1', 'p:{n}', `H ${CHANNEL}`])
    client.channels.get(CHANNEL)?.message(GREETING)
    expect(inbox.ignored).toBe(0)
    expect(await greet('1')).toBeDefined()
  })

  test('that may not be said is not tried again', async () => {
    await inbox.open(SESSION, makeListener())
    client.looksForMessage = true
    expect(await greet('0')).toBeDefined()
    expect(await greet('1')).toBeUndefined()
  })
})

test('that others wait is told', async () => {
  const listener = makeListener()
  await inbox.open(SESSION, listener)
  hear(`o 1`)
  expect(listener.othersWait.mock.calls).toEqual([[ID]])
  expect(listener.changed).not.toHaveBeenCalled()
})

test('a change is told', async () => {
  const listener = makeListener()
  await inbox.open(SESSION, listener)
  hear(`c 1`)
  expect(listener.changed).toHaveBeenCalledWith(ID)
})

describe('what our scripts did not say to this session is ignored, and counted', () => {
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
  ])('not well formed, if it has the seal or not: %.60j', async (words) => {
    expect(await heardOf(words, sealed(SESSION, words))).toEqual([[], [], [], 2])
  })

  test.each([grant, 'c 1', 'o 1'])('without the seal, or with another: %s', async (words) => {
    const seal = sealed(SESSION, words).slice(-40)
    const forged = [
      words,
      `${words} `,
      `${words} ${'0'.repeat(40)}`,
      `${words} ${seal.toUpperCase()}`,
      `${words} ${seal}0`,
      `${words} ${seal}\n`,
      ` ${words} ${seal}`,
      `${words.replace('1', '2')} ${seal}`,
      sealed(OTHER, words),
      sealed('', words),
      // All that can be read from the channel.
      sealed(CHANNEL, words),
      sealed(CHANNEL.slice('p:inbox:'.length), words),
    ]
    expect(await heardOf(...forged)).toEqual([[], [], [], forged.length])
  })

  async function heardOf(...messages: string[]) {
    const listener = makeListener()
    await inbox.open(SESSION, listener)
    await exchangeTime()
    for (const message of messages) client.channels.get(CHANNEL)?.message(message)
    const { granted, changed, othersWait } = listener
    return [granted.mock.calls, changed.mock.calls, othersWait.mock.calls, inbox.ignored]
  }
})

test('each session hears what is for itself alone', async () => {
  const [mine, other] = [makeListener(), makeListener()]
  await inbox.open(SESSION, mine)
  await inbox.open(OTHER, other)
  hear('c 1')
  expect(mine.changed.mock.calls).toEqual([[ID]])
  expect(other.changed).not.toHaveBeenCalled()
})
