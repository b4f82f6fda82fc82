import crypto from 'node:crypto'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { syncBuiltinESMExports } from 'node:module'
import { inspect } from 'node:util'
import fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { Keyspace } from '../../../src/store/redis/keys.js'
import { everythingIn } from '../../support/clients/libraries.js'
import { startWaitsAtFirstAnswer } from '../../support/faults/waits.js'
import { errorOf, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { IN_ORDER } from '../../support/mode.mjs'
import { useRedis } from '../../support/servers/redis.js'
import { sealed } from '../../support/store/session-listener.js'
import { character, runs } from '../../support/util/fuzz.js'
import { until } from '../../support/util/until.js'

/**
 * Whoever knows the id of a claim can speak for it. It has 128 random bits, and is shown nowhere but in the keys and by `serialize()`: not to who
 * reads logs, and not to who may listen to all messages and publish any.
 */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const STATE = '__halocksmith:{k}'
/** Whoever holds the name, or waits for it, by the server. */
const holder = async (): Promise<string> => (await redis.command('HKEYS', STATE)).find((field: string) => field.includes('.'))
const sessionIn = (id: string): string => id.slice(0, id.indexOf('.'))

/** All that can be heard without a right to keys. */
const heard: { channel: string; text: string }[] = []
beforeEach(async () => {
  heard.length = 0
  const eavesdropper = await redis.connect()
  await eavesdropper.subscribe('*', (text, channel) => void heard.push({ channel, text }), 'PSUBSCRIBE')
})

test('it is made of 16 bytes from the generator of the system', async () => {
  const { randomBytes } = crypto
  const made: Buffer[] = []
  crypto.randomBytes = ((size: number) => {
    made.push(randomBytes(size))
    return made.at(-1)
  }) as typeof randomBytes
  syncBuiltinESMExports()
  try {
    const locksmith = createLocksmith({ store: new MemoryStore() })
    const [{ id }] = JSON.parse((await locksmith.acquire('a')).serialize()).locks
    expect(made.map((bytes) => bytes.length)).toEqual([16])
    expect(sessionIn(id)).toBe(made[0]?.toString('base64url'))
    await locksmith.close()
  } finally {
    crypto.randomBytes = randomBytes
    syncBuiltinESMExports()
  }
})

describe('it is not shown', () => {
  const told: unknown[] = []
  const note = (what: unknown): void => void told.push(what)
  const events = ['waiting', 'granted', 'held', 'unknown', 'lost', 'released', 'warning'].map((event) => `halocksmith:${event}`)
  beforeEach(() => {
    told.length = 0
    for (const event of events) subscribe(event, note)
    process.on('warning', note)
  })
  afterEach(() => {
    for (const event of events) unsubscribe(event, note)
    process.removeListener('warning', note)
  })

  test('by events, errors, queries, messages, names of channels, nor by what is printed', async () => {
    const [a, b] = [makeLocksmith(IN_ORDER), makeLocksmith(IN_ORDER)]
    const first = await a.acquire('k')
    const sessions = [sessionIn(await holder())]
    const waiting = b.acquire('k')
    await waitersOf(a, 'k')
    startWaitsAtFirstAnswer()
    const shown: unknown[] = [await a.query(), await errorOf(a.acquire('k', { waitMs: 10 }))]
    shown.push(await first.release(), first)
    const second = await waiting
    sessions.push(sessionIn(await holder()))
    await a.forceRelease('k')
    await until(() => second.signal.aborted, { what: 'the lock is lost' })
    shown.push(second, second.signal.reason, await errorOf(second.extend()), await second.release(), a, b, a.mutex('k'))
    const many = await a.acquire(['k', 'l'])
    const text = many.serialize()
    shown.push(many, await redis.command('PUBSUB', 'CHANNELS'), heard, told)
    await a.close()
    shown.push(await errorOf(a.acquire('k')), await errorOf(a.restore(text)))

    expect(text).toContain(sessions[0])
    expect([told.length > 5, heard.length > 1, new Set(sessions).size]).toEqual([true, true, 2])
    for (const one of shown) {
      const all = everythingIn(one) + (JSON.stringify(one) ?? '') + inspect(one, { depth: 20, customInspect: false })
      for (const session of sessions) expect(all).not.toContain(session)
    }
  })
})

test('who hears all that is said and may say anything can grant nothing and free nothing', async () => {
  const [a, b] = [makeLocksmith(IN_ORDER), makeLocksmith(IN_ORDER)]
  // Several grants and hints to learn from.
  for (let round = 0; round < 3; round++) {
    const lock = await a.acquire('k')
    const next = b.acquire('k')
    await waitersOf(a, 'k')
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
  await waitersOf(a, 'k')
  const { channel } = heard.find(({ text }) => text.startsWith('g ')) as { channel: string }
  const words = [...new Set(heard.flatMap(({ text }) => text.split(' ')))]
  expect(words.length).toBeGreaterThan(15)

  const number = fc.integer({ min: 1, max: 12 }).map((n) => n.toString(36))
  const now = fc.constantFrom(0, 1_000).map((ms) => String(Date.now() + ms))
  const token = now.map((ms) => `${ms}000`)
  const seal = fc.constantFrom(...words.filter((word) => /^[0-9a-f]{40}$/.test(word)), channel.slice(-40))
  const forged = fc.oneof(
    fc.tuple(fc.constant('g'), number, token, now, fc.constantFrom('5000', '0'), fc.constantFrom('0', '1'), seal),
    fc.tuple(fc.constantFrom('c', 'o'), number, seal),
    fc.array(fc.constantFrom(...words), { maxLength: 8 }),
    fc.constantFrom(...heard.map(({ text }) => [text])),
    fc.array(fc.string({ unit: character }), { maxLength: 3 }),
  )
  const publisher = await redis.connect()
  const property = fc.asyncProperty(fc.array(forged, { minLength: 5, maxLength: 20 }), async (messages) => {
    const receivers = await Promise.all(messages.map((message) => publisher.command('PUBLISH', channel, message.join(' '))))
    expect(receivers).toEqual(messages.map(() => 2))
    // Its answer comes behind the messages, on the same connection.
    expect((await b.query({ name: 'k' })).pending).toHaveLength(1)
    expect(entered).toBe(false)
    held.assertHeld()
    lock.assertHeld()
  })
  await fc.assert(property, runs(30))
  expect(await held.release()).toEqual({ released: true })
  expect(await lock.release()).toEqual({ released: true })
  expect((await waiting).fencingToken).toBeGreaterThan(lock.fencingToken)
})

test('who may read the keys can let a waiter in too soon, which the server then tells', async () => {
  const [a, b] = [makeLocksmith(IN_ORDER), makeLocksmith(IN_ORDER)]
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  await waitersOf(a, 'k')
  const [id]: string[] = await redis.command('HKEYS', `${STATE}:waiters`)
  const [session = '', number] = id?.split('.') ?? []
  const [seconds, us]: string[] = await redis.command('TIME')
  const nowMs = Number(seconds) * 1_000 + Math.floor(Number(us) / 1_000)
  await redis.command('PUBLISH', new Keyspace('__halocksmith:').inbox(session), sealed(session, `g ${number} 1 ${nowMs} 5000 0`))
  const forged = await waiting
  // What it writes to refuses it: this is what tokens are for.
  expect(forged.fencingToken).toBeLessThan(lock.fencingToken)
  await until(() => forged.signal.aborted, { what: 'the forged lock is lost' })
  lock.assertHeld()
  expect(await lock.release()).toEqual({ released: true })
})
