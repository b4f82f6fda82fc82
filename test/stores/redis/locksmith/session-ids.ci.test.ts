import crypto from 'node:crypto'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { syncBuiltinESMExports } from 'node:module'
import { inspect } from 'node:util'
import fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { MemoryStore } from '../../../../src/memory.js'
import { Keyspace } from '../../../../src/store/redis/protocol/keys.js'
import { inspectDeep } from '../../../support/clients/libraries.js'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useRedis } from '../../../support/servers/redis.js'
import { signMessage } from '../../../support/store/session-listener.js'
import { anyCharacter, fuzzParams } from '../../../support/util/fuzz.js'
import { until } from '../../../support/util/until.js'

/**
 * Anyone who knows a claim's id can act on its behalf. The id has 128 random bits and appears only in the Redis keys and in `serialize()`.
 * It is hidden from log readers, and from clients that may subscribe and publish to every channel.
 */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const STATE = '__halocksmith:{k}'
/** Returns the id of the claim that holds the lock, as stored on the server. */
const getHolderId = async (): Promise<string> => (await redis.command('HKEYS', STATE)).find((field: string) => field.includes('.'))
const parseSession = (id: string): string => id.slice(0, id.indexOf('.'))

/** Everything that a client without key permissions can receive through Pub/Sub. */
const published: { channel: string; text: string }[] = []
beforeEach(async () => {
  published.length = 0
  const subscriber = await redis.connect()
  await subscriber.subscribe('*', (text, channel) => void published.push({ channel, text }), 'PSUBSCRIBE')
})

test('the session id is 16 bytes from crypto.randomBytes', async () => {
  const { randomBytes } = crypto
  const generated: Buffer[] = []
  crypto.randomBytes = ((size: number) => {
    generated.push(randomBytes(size))
    return generated.at(-1)
  }) as typeof randomBytes
  syncBuiltinESMExports()
  try {
    const locksmith = createLocksmith({ store: new MemoryStore() })
    const [{ id }] = JSON.parse((await locksmith.acquire('a')).serialize()).locks
    expect(generated.map((bytes) => bytes.length)).toEqual([16])
    expect(parseSession(id)).toBe(generated[0]?.toString('base64url'))
    await locksmith.close()
  } finally {
    crypto.randomBytes = randomBytes
    syncBuiltinESMExports()
  }
})

describe('the session id does not appear', () => {
  const emitted: unknown[] = []
  const record = (event: unknown): void => void emitted.push(event)
  const events = ['waiting', 'granted', 'held', 'unknown', 'lost', 'released', 'warning'].map((event) => `halocksmith:${event}`)
  beforeEach(() => {
    emitted.length = 0
    for (const event of events) subscribe(event, record)
    process.on('warning', record)
  })
  afterEach(() => {
    for (const event of events) unsubscribe(event, record)
    process.removeListener('warning', record)
  })

  test('in events, errors, queries, notifications, channel names or inspected objects', async () => {
    const [a, b] = [makeLocksmith(NO_HANDOFF), makeLocksmith(NO_HANDOFF)]
    const first = await a.acquire('k')
    const sessions = [parseSession(await getHolderId())]
    const waiting = b.acquire('k')
    await waitForWaiters(a, 'k')
    startWaitsAtFirstReply()
    const exposed: unknown[] = [await a.query(), await getRejection(a.acquire('k', { waitMs: 10 }))]
    exposed.push(await first.release(), first)
    const second = await waiting
    sessions.push(parseSession(await getHolderId()))
    await a.forceRelease('k')
    await until(() => second.signal.aborted, { description: 'the lock is lost' })
    exposed.push(second, second.signal.reason, await getRejection(second.extend()), await second.release(), a, b, a.mutex('k'))
    const multiLock = await a.acquire(['k', 'l'])
    const serialized = multiLock.serialize()
    exposed.push(multiLock, await redis.command('PUBSUB', 'CHANNELS'), published, emitted)
    await a.close()
    exposed.push(await getRejection(a.acquire('k')), await getRejection(a.restore(serialized)))

    expect(serialized).toContain(sessions[0])
    expect([emitted.length > 5, published.length > 1, new Set(sessions).size]).toEqual([true, true, 2])
    for (const value of exposed) {
      const dump = inspectDeep(value) + (JSON.stringify(value) ?? '') + inspect(value, { depth: 20, customInspect: false })
      for (const session of sessions) expect(dump).not.toContain(session)
    }
  })
})

test('a client that can subscribe and publish to every channel cannot grant or release a lock', async () => {
  const [a, b] = [makeLocksmith(NO_HANDOFF), makeLocksmith(NO_HANDOFF)]
  // Produce several grant notifications and hints as material for forgeries.
  for (let round = 0; round < 3; round++) {
    const lock = await a.acquire('k')
    const next = b.acquire('k')
    await waitForWaiters(a, 'k')
    await lock.release()
    await next
    await a.forceRelease('k')
  }
  const held = await b.acquire('held')
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  let entered = false
  void waiting.then(() => {
    entered = true
  })
  await waitForWaiters(a, 'k')
  const { channel } = published.find(({ text }) => text.startsWith('g ')) as { channel: string }
  const words = [...new Set(published.flatMap(({ text }) => text.split(' ')))]
  expect(words.length).toBeGreaterThan(15)

  const number = fc.integer({ min: 1, max: 12 }).map((n) => n.toString(36))
  const now = fc.constantFrom(0, 1_000).map((ms) => String(Date.now() + ms))
  const token = now.map((ms) => `${ms}000`)
  const signature = fc.constantFrom(...words.filter((word) => /^[0-9a-f]{40}$/.test(word)), channel.slice(-40))
  const forged = fc.oneof(
    fc.tuple(fc.constant('g'), number, token, now, fc.constantFrom('5000', '0'), fc.constantFrom('0', '1'), signature),
    fc.tuple(fc.constantFrom('c', 'o'), number, signature),
    fc.array(fc.constantFrom(...words), { maxLength: 8 }),
    fc.constantFrom(...published.map(({ text }) => [text])),
    fc.array(fc.string({ unit: anyCharacter }), { maxLength: 3 }),
  )
  const publisher = await redis.connect()
  const property = fc.asyncProperty(fc.array(forged, { minLength: 5, maxLength: 20 }), async (messages) => {
    const receivers = await Promise.all(messages.map((message) => publisher.command('PUBLISH', channel, message.join(' '))))
    expect(receivers).toEqual(messages.map(() => 2))
    // The query's reply arrives after the messages, on the same connection.
    expect((await b.query({ name: 'k' })).pending).toHaveLength(1)
    expect(entered).toBe(false)
    held.assertHeld()
    lock.assertHeld()
  })
  await fc.assert(property, fuzzParams(30))
  expect(await held.release()).toEqual({ released: true })
  expect(await lock.release()).toEqual({ released: true })
  expect((await waiting).fencingToken).toBeGreaterThan(lock.fencingToken)
})

test('a client that can read the keys can forge an early grant, which the server then reports as lost', async () => {
  const [a, b] = [makeLocksmith(NO_HANDOFF), makeLocksmith(NO_HANDOFF)]
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  await waitForWaiters(a, 'k')
  const [id]: string[] = await redis.command('HKEYS', `${STATE}:waiters`)
  const [session = '', number] = id?.split('.') ?? []
  const [seconds, us]: string[] = await redis.command('TIME')
  const nowMs = Number(seconds) * 1_000 + Math.floor(Number(us) / 1_000)
  await redis.command(
    'PUBLISH',
    new Keyspace('__halocksmith:').inboxChannel(session),
    signMessage(session, `g ${number} 1 ${nowMs} 30000 0`),
  )
  const forged = await waiting
  // A fenced resource would reject this token; that is what fencing tokens are for.
  expect(forged.fencingToken).toBeLessThan(lock.fencingToken)
  await until(() => forged.signal.aborted, { description: 'the forged lock is lost' })
  lock.assertHeld()
  expect(await lock.release()).toEqual({ released: true })
})
