import { createHash } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../../src/index.js'
import { TestStore } from '../../../src/testing/index.js'
import { errorOf, eventsOf, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { moduleOf, ON_ALL_STORES, type Released, WITH_PLAIN_RESULTS } from '../../support/released.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** Whoever did not run the function has the same of it as who did: the result, the error, or the work if nothing came of it. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const store = new TestStore()

const SERVERS: [string, () => Locksmith][] = [
  ['Redis', () => makeLocksmith()],
  ['memory', () => createLocksmith({ store })],
]

class Money {
  constructor(readonly cents: number) {}
}

const circle = { name: 'a', list: [] as unknown[] }
circle.list.push(circle, { circle })
const team = new Map<string, unknown>([['x', new Set([1n])]])
team.set('itself', team)

/** What comes out, where that is not the same. */
const RESULTS: [string, unknown, unknown?][] = [
  ['a date', new Date('2026-01-02T03:04:05.678Z')],
  ['no valid date', { at: new Date(Number.NaN) }],
  ['rows of a database', Array.from({ length: 500 }, (_, id) => ({ id: BigInt(id), at: new Date(id), name: null, left: undefined }))],
  [
    'many dates',
    Array.from({ length: 5_000 }, (_, id) => ({ id, name: `customer number ${id}`, city: 'Bern', at: new Date(id * 1_234_567) })),
  ],
  ['leaves of all kinds', JSON.parse('{"__proto__":{"a":[0]},"b":0}', (_key, one) => (one === 0 ? new Date(5) : one))],
  ['a map and a set', { map: new Map<unknown, unknown>([[{ a: 1 }, new Date(1)]]), set: new Set(['x', 2]), empty: [new Map(), new Set()] }],
  ['a large number', 2n ** 70n],
  ['numbers that JSON lacks', [Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, -0, 0, 1.5]],
  ['undefined in places', { a: undefined, b: [undefined, null] }],
  ['a Buffer', Buffer.from('ab')],
  ['bytes', { bytes: new Uint8Array([0, 255]), wide: new Uint16Array([1, 65_535]), raw: new Uint8Array([7]).buffer }],
  ['bytes alone', [new Uint8Array([0, 255])]],
  ['an object in itself', circle],
  ['a map in itself', team],
  ['names that mean something elsewhere', JSON.parse('{"__proto__":{"a":1},"constructor":2,"length":3,"toString":null}')],
  ['text with blanks at its end', ' \t\n \u2028\u{1F512}\ud800 \n'],
  ['settled promises', [{ status: 'rejected', reason: new TypeError('no') }]],
  ['an instance of a class', { price: new Money(1), at: new Date(2) }, { price: { cents: 1 }, at: new Date(2) }],
  ['what has a form in JSON', { url: new URL('http://a/'), at: new Date(3) }, { url: 'http://a/', at: new Date(3) }],
  ['what has no data, beside data', { seen: new WeakSet(), all: new Set([5]) }, { seen: {}, all: new Set([5]) }],
  ['methods beside data', { at: new Date(4), again: () => 1, list: [() => 1] }, { at: new Date(4), list: [null] }],
]

let count = 0
const fresh = () => `result${count++}`

function failure(facts: object, error = new Error('there is no such page')): Error {
  return Object.assign(error, facts)
}

describe.each(SERVERS)('with locks in %s', (_, make) => {
  test.each(RESULTS)('all get %s', async (_what, value, expected = value) => {
    const name = fresh()
    const [one, another] = [make(), make()]
    expect(await one.once(name, { keepMs: 60_000 }, () => value)).toBe(value)
    for (const locksmith of [one, another]) {
      const told = await locksmith.once(name, () => 'never')
      expect(told).toStrictEqual(expected)
      expect(Object.prototype.toString.call(told)).toBe(Object.prototype.toString.call(expected))
    }
  })

  test('all know an error by its name, message, code and status, and nothing else of it', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const facts = { name: 'NotFoundError', code: 'E_PAGE', status: 404 }
    const error = failure({ ...facts, config: { headers: { authorization: 'secret' } }, response: {} })
    let end = () => {}
    const first = errorOf(
      one.once(name, async () => {
        await new Promise<void>((resolve) => {
          end = resolve
        })
        throw error
      }),
    )
    await until(async () => (await one.query({ name })).held.length === 1)
    const other = errorOf(another.once(name, () => 'never'))
    await waitersOf(one, name, 1)
    end()
    expect(await first).toBe(error)
    const { code, message, cause } = (await other) as Error & { code: string }
    expect([code, message]).toEqual(['LOCK_ONCE_FAILED', `"${name}" was run by another caller, and failed: there is no such page`])
    expect(cause).toBeInstanceOf(Error)
    expect(cause).toMatchObject({ ...facts, message: 'there is no such page' })
    expect(Object.keys(cause as Error).sort()).toEqual(['code', 'status'])
  })

  test.each<[string, (stop: AbortController, lock: HeldLock) => Promise<unknown>, boolean]>([
    ['was told to stop by a signal of its own', (stop) => delay(60_000, undefined, { signal: stop.signal }), false],
    [
      'was told to stop when somebody else had its lock as text, too',
      (stop, lock) => delay(60_000, lock.serialize(), { signal: stop.signal }),
      false,
    ],
    [
      'fails with a reason of its caller, who went away',
      (stop) => new Promise((_resolve, reject) => stop.signal.addEventListener('abort', () => reject(stop.signal.reason))),
      true,
    ],
  ])('a run that %s is taken over by one who waits', async (_what, run, isOption) => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const stop = new AbortController()
    const options = isOption ? { signal: stop.signal } : {}
    const first = errorOf(one.once(name, options, (lock) => run(stop, lock)))
    await until(async () => (await one.query({ name })).held.length === 1)
    const others = [another, another, one].map((locksmith, i) => locksmith.once(name, () => `run ${i}`))
    await waitersOf(one, name, 2)
    stop.abort(isOption ? new Error('the browser was closed') : undefined)
    await first
    expect(new Set(await Promise.all(others)).size).toBe(1)
  })

  test('a run that heeds the end of its locksmith is taken over by one who waits', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const first = errorOf(one.once(name, { keepMs: 60_000 }, (lock) => delay(60_000, undefined, { signal: lock.signal })))
    await until(async () => (await another.query({ name })).held.length === 1)
    const second = another.once(name, () => 'done')
    await waitersOf(another, name, 1)
    await one.close()
    expect(await first).toMatchObject({ code: 'ABORT_ERR' })
    expect(await second).toBe('done')
  })
})

const locksmithOf = (release: Released): Locksmith => createRequire(import.meta.url)(moduleOf(release)).createLocksmith({ url: redis.url })

describe('results that JSON.stringify() accepts are shared with all versions', () => {
  class Job extends EventEmitter {
    readonly at = new Date(1)
  }
  const job = structuredClone(new Job())
  const rows = Array.from({ length: 20_000 }, (_, id) => ({ id, at: new Date(id * 1_234_567) }))
  // Hashes do not compress, and the Set has the whole value stored a second time.
  const hashes = Array.from({ length: 22_000 }, (_, i) => createHash('sha256').update(`${i}`).digest('base64'))

  test.each<[string, unknown, unknown?, string?]>([
    ['20,000 rows with a date', rows],
    ['1 MB of JSON beside a Set', { hashes, tags: new Set(['a']) }],
    ['an EventEmitter beside a date', { job: new Job() }, { job }],
    ['an EventEmitter beside a Set', { job: new Job(), tags: new Set([1]) }, { job, tags: new Set([1]) }],
    ['a Response, with a warning', new Response('text'), {}, 'Response'],
    ['a Map of EventEmitters, with a warning', { id: 1, jobs: new Map([[1, new Job()]]) }, { id: 1, jobs: {} }, 'Job'],
  ])('%s', async (_what, value, expected = value, warned = undefined) => {
    const name = fresh()
    const warnings = await eventsOf('halocksmith:warning', async () => {
      await makeLocksmith().once(name, { keepMs: 60_000 }, () => value)
    })
    expect(warnings).toMatchObject(warned === undefined ? [] : [{ code: 'ONCE_RESULT', message: expect.stringContaining(warned) }])
    const expectResult = async (reader: Locksmith, result: unknown, version: string) => {
      // A diff of such large values would take minutes.
      expect(isDeepStrictEqual(await reader.once(name, () => 'never'), result), version).toBe(true)
      await reader.close()
    }
    await expectResult(makeLocksmith(), expected, 'this version')
    for (const release of ON_ALL_STORES) await expectResult(locksmithOf(release), expected, release.commit)
    for (const release of WITH_PLAIN_RESULTS) await expectResult(locksmithOf(release), JSON.parse(JSON.stringify(value)), release.commit)
  })
})

describe.each(ON_ALL_STORES)('processes of $commit and this one', (release) => {
  test.each(RESULTS)('give each other %s', async (_what, value, expected = value) => {
    const [older, newer, name] = [locksmithOf(release), makeLocksmith(), fresh()]
    await older.once(name, { keepMs: 60_000 }, () => value)
    expect(await newer.once(name, () => 'never')).toStrictEqual(expected)
    await newer.once(`${name} back`, { keepMs: 60_000 }, () => value)
    expect(await older.once(`${name} back`, () => 'never')).toStrictEqual(expected)
    await older.close()
  })
})

describe.each(WITH_PLAIN_RESULTS)('processes of $commit', (release) => {
  const released = () => locksmithOf(release)

  test.each(RESULTS)('read %s as they always did', async (_what, value) => {
    const [older, name] = [released(), fresh()]
    await makeLocksmith().once(name, { keepMs: 60_000 }, () => value)
    const told = older.once(name, () => 'never')
    let json: string | undefined
    try {
      json = JSON.stringify(value)
    } catch {
      expect(await errorOf(told)).toMatchObject({ code: 'LOCK_ONCE_FAILED', message: expect.stringContaining("can't be written as JSON") })
    }
    if (json !== undefined) expect(await told).toStrictEqual(JSON.parse(json))
    await older.close()
  })

  test('and this one tell each other of errors and results', async () => {
    const [older, newer] = [released(), makeLocksmith()]
    for (const [one, another] of [
      [older, newer],
      [newer, older],
    ] as const) {
      const name = fresh()
      let end = () => {}
      const gate = new Promise<void>((resolve) => {
        end = resolve
      })
      const first = errorOf(one.once(name, () => gate.then(() => Promise.reject(failure({ status: 404 })))))
      await until(async () => (await another.query({ name })).held.length === 1)
      const other = errorOf(another.once(name, () => 'never'))
      await waitersOf(newer, name, 1)
      end()
      await first
      const { message } = (await other) as Error
      expect(message.trimEnd()).toBe(`"${name}" was run by another caller, and failed: there is no such page`)
      await one.once(name, { keepMs: 60_000 }, () => ({ a: [1, 'x'] }))
      expect(await another.once(name, () => 'never')).toEqual({ a: [1, 'x'] })
    }
    await older.close()
  })
})
