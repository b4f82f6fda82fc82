import { createHash } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import type { HeldLock, Locksmith } from '../../../src/index.js'
import { load, readKeys } from '../../released/operations.mjs'
import { collectEvents, getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { getRecording, listRecorded } from '../../support/recorded-data.js'
import { type ReleasedVersion, requireRelease, V3_5_3 } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/**
 * Callers that did not run the callback get the same result or error as the caller that did, or run the callback themselves if it was
 * aborted.
 */

class Money {
  constructor(readonly cents: number) {}
}

const circular = { name: 'a', list: [] as unknown[] }
circular.list.push(circular, { circle: circular })
const circularMap = new Map<string, unknown>([['x', new Set([1n])]])
circularMap.set('itself', circularMap)

/** Label, value, and the value that other callers get if it differs. */
const RESULTS: [string, unknown, unknown?][] = [
  ['a date', new Date('2026-01-02T03:04:05.678Z')],
  ['an invalid date', { at: new Date(Number.NaN) }],
  ['database rows', Array.from({ length: 500 }, (_, id) => ({ id: BigInt(id), at: new Date(id), name: null, left: undefined }))],
  [
    'many dates',
    Array.from({ length: 5_000 }, (_, id) => ({ id, name: `customer number ${id}`, city: 'Bern', at: new Date(id * 1_234_567) })),
  ],
  [
    'dates nested under __proto__ and at the top level',
    JSON.parse('{"__proto__":{"a":[0]},"b":0}', (_key, value) => (value === 0 ? new Date(5) : value)),
  ],
  ['a map and a set', { map: new Map<unknown, unknown>([[{ a: 1 }, new Date(1)]]), set: new Set(['x', 2]), empty: [new Map(), new Set()] }],
  ['a BigInt', 2n ** 70n],
  ['numbers that JSON lacks', [Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, -0, 0, 1.5]],
  ['nested undefined values', { a: undefined, b: [undefined, null] }],
  ['a Buffer', Buffer.from('ab')],
  [
    'typed arrays and an ArrayBuffer',
    { bytes: new Uint8Array([0, 255]), wide: new Uint16Array([1, 65_535]), raw: new Uint8Array([7]).buffer },
  ],
  ['a Uint8Array in an array', [new Uint8Array([0, 255])]],
  ['a circular object', circular],
  ['a circular map', circularMap],
  ['property names of built-ins', JSON.parse('{"__proto__":{"a":1},"constructor":2,"length":3,"toString":null}')],
  ['a string with trailing whitespace', ' \t\n \u2028\u{1F512}\ud800 \n'],
  ['settled promises', [{ status: 'rejected', reason: new TypeError('no') }]],
  ['a class instance', { price: new Money(1), at: new Date(2) }, { price: { cents: 1 }, at: new Date(2) }],
  ['an object with toJSON()', { url: new URL('http://a/'), at: new Date(3) }, { url: 'http://a/', at: new Date(3) }],
  ['functions next to data', { at: new Date(4), again: () => 1, list: [() => 1] }, { at: new Date(4), list: [null] }],
]

let count = 0
const uniqueName = () => `result${count++}`

function createError(properties: object, error = new Error('there is no such page')): Error {
  return Object.assign(error, properties)
}

/** The version that stored its results as plain JSON. */
const WITHOUT_TYPES = 'b351d6e'

/** Asserts that a call gets the JSON form of a value, or rejects if it has none. */
async function expectPlainJson(reading: Promise<unknown>, value: unknown): Promise<void> {
  let json: string
  try {
    json = JSON.stringify(value)
  } catch {
    return expect(reading).rejects.toMatchObject({ code: 'LOCK_ONCE_FAILED' })
  }
  expect(await reading).toStrictEqual(JSON.parse(json))
}

describeEachStore((store) => {
  const { create, redis } = store

  describe('results', () => {
    test.each(RESULTS)('all callers get %s', async (_what, value, expected = value) => {
      const name = uniqueName()
      const [runner, follower] = [create(), create()]
      expect(await runner.once(name, { keepMs: 60_000 }, () => value)).toBe(value)
      for (const locksmith of [runner, follower]) {
        const result = await locksmith.once(name, () => 'never')
        expect(result).toStrictEqual(expected)
        expect(Object.prototype.toString.call(result)).toBe(Object.prototype.toString.call(expected))
      }
    })

    test.each([
      ['a Response', new Response('text')],
      ['a nested Response', { id: 1, response: new Response('text') }],
    ])('other callers reject %s, and are told what to return', async (_what, value) => {
      const [name, onWarning] = [uniqueName(), vi.fn()]
      expect(await create({ onWarning }).once(name, { keepMs: 60_000 }, () => value)).toBe(value)
      const message = expect.stringMatching(/it has a Response in it.*await response\.json\(\)/)
      expect(onWarning.mock.calls).toEqual([[{ code: 'ONCE_RESULT', message }]])
      expect(await getRejection(create().once(name, () => 'never'))).toMatchObject({ code: 'LOCK_ONCE_FAILED', message })
    })

    test('shares the data of an instance that has a pipe() method, but is no stream', async () => {
      class Row {
        id = 1
        pipe() {}
      }
      const name = uniqueName()
      await create().once(name, { keepMs: 60_000 }, () => [new Row()])
      expect(await create().once(name, () => 'never')).toEqual([{ id: 1 }])
    })

    test("other callers get an error's name, message, code and status, and no other properties", async () => {
      const name = uniqueName()
      const [runner, follower] = [create(), create()]
      const properties = { name: 'NotFoundError', code: 'E_PAGE', status: 404 }
      const error = createError({ ...properties, config: { headers: { authorization: 'secret' } }, response: {} })
      let finish = () => {}
      const mayFinish = new Promise<void>((resolve) => (finish = resolve))
      const first = getRejection(
        runner.once(name, async () => {
          await mayFinish
          throw error
        }),
      )
      await until(async () => (await runner.query({ name })).held.length === 1)
      const other = getRejection(follower.once(name, () => 'never'))
      await waitForWaiters(runner, name, 1)
      finish()
      expect(await first).toBe(error)
      const { code, message, cause } = (await other) as Error & { code: string }
      expect([code, message]).toEqual([
        'LOCK_ONCE_FAILED',
        `Another caller ran once("${name}"), and its callback failed: there is no such page`,
      ])
      expect(cause).toBeInstanceOf(Error)
      expect(cause).toMatchObject({ ...properties, message: 'there is no such page' })
      expect(Object.keys(cause as Error).sort()).toEqual(['code', 'status'])
    })

    test.each<[string, (controller: AbortController, lock: HeldLock) => Promise<unknown>, boolean]>([
      ['is aborted by its own signal', (controller) => delay(60_000, undefined, { signal: controller.signal }), false],
      [
        'is aborted after its lock was serialized',
        (controller, lock) => delay(60_000, lock.serialize(), { signal: controller.signal }),
        false,
      ],
      [
        'rejects with the abort reason of its caller',
        (controller) =>
          new Promise((_resolve, reject) => controller.signal.addEventListener('abort', () => reject(controller.signal.reason))),
        true,
      ],
    ])('a run that %s is taken over by a waiter', async (_what, run, isOption) => {
      const name = uniqueName()
      const [runner, follower] = [create(), create()]
      const controller = new AbortController()
      const options = isOption ? { signal: controller.signal } : {}
      const callback = vi.fn((lock: HeldLock) => run(controller, lock))
      const first = getRejection(runner.once(name, options, callback))
      await until(() => callback.mock.calls.length > 0)
      const others = [follower, follower, runner].map((locksmith, i) => locksmith.once(name, () => `run ${i}`))
      await waitForWaiters(runner, name, 2)
      controller.abort(isOption ? new Error('the browser was closed') : undefined)
      await first
      expect(new Set(await Promise.all(others)).size).toBe(1)
    })

    test('a run that aborts when its locksmith closes is taken over by a waiter', async () => {
      const name = uniqueName()
      const [runner, follower] = [create(), create()]
      const run = vi.fn((lock: HeldLock) => delay(60_000, undefined, { signal: lock.signal }))
      const first = getRejection(runner.once(name, { keepMs: 60_000 }, run))
      await until(() => run.mock.calls.length > 0)
      const second = follower.once(name, () => 'done')
      await waitForWaiters(follower, name, 1)
      await runner.close()
      expect(await first).toMatchObject({ code: 'ABORT_ERR' })
      expect(await second).toBe('done')
    })
  })

  const createReleasedLocksmith = (release: ReleasedVersion): Locksmith => requireRelease(release, '.').createLocksmith({ url: store.url })

  if (redis)
    describe('results that JSON.stringify() accepts are shared with both versions', () => {
      class Job extends EventEmitter {
        readonly at = new Date(1)
      }
      const job = structuredClone(new Job())
      const rows = Array.from({ length: 20_000 }, (_, id) => ({ id, at: new Date(id * 1_234_567) }))
      // Hashes do not compress, and the Set causes the whole value to be stored a second time.
      const hashes = Array.from({ length: 22_000 }, (_, i) => createHash('sha256').update(`${i}`).digest('base64'))

      test.each<[string, unknown, unknown?]>([
        ['20,000 rows with a date', rows],
        ['1 MB of JSON next to a Set', { hashes, tags: new Set(['a']) }],
        ['an EventEmitter next to a date', { job: new Job() }, { job }],
        ['an EventEmitter next to a Set', { job: new Job(), tags: new Set([1]) }, { job, tags: new Set([1]) }],
        ['an empty Uint8Array', new Uint8Array()],
      ])('%s', async (_what, value, expected = value) => {
        const name = uniqueName()
        const warnings = await collectEvents('halocksmith:warning', async () => {
          await create().once(name, { keepMs: 60_000 }, () => value)
        })
        expect(warnings).toEqual([])
        const expectResult = async (reader: Locksmith, result: unknown, version: string) => {
          // A diff of such large values would take minutes.
          expect(isDeepStrictEqual(await reader.once(name, () => 'never'), result), version).toBe(true)
          await reader.close()
        }
        await expectResult(create(), expected, 'this version')
        await expectResult(createReleasedLocksmith(V3_5_3), expected, '3.5.3')
      })
    })

  if (redis)
    describe('3.5.3 and the current version', () => {
      test.each(RESULTS)('exchange %s', async (_what, value, expected = value) => {
        const [older, newer, name] = [createReleasedLocksmith(V3_5_3), create(), uniqueName()]
        await older.once(name, { keepMs: 60_000 }, () => value)
        expect(await newer.once(name, () => 'never')).toStrictEqual(expected)
        await newer.once(`${name} back`, { keepMs: 60_000 }, () => value)
        expect(await older.once(`${name} back`, () => 'never')).toStrictEqual(expected)
        await older.close()
      })
    })

  if (redis)
    test.each(listRecorded('results'))('reads each result in the recorded data of $commit', async (release) => {
      const client = await redis.connect()
      // This one would fill half a megabyte.
      const results = RESULTS.filter(([what]) => what !== 'many dates')
      const { keys } = await getRecording(release, 'results', async () => {
        const older = createReleasedLocksmith(release)
        for (const [what, value] of results) await older.once(what, { keepMs: 3_600_000 }, () => value)
        await older.close()
        return { keys: Object.fromEntries(Object.entries(await readKeys(client)).filter(([key]) => key.endsWith(':outcome'))) }
      })
      await load(client, keys)
      const locksmith = create()
      for (const [what, value, expected = value] of results) {
        const reading = locksmith.once(what, () => 'never')
        if (release.commit === WITHOUT_TYPES) await expectPlainJson(reading, value)
        else expect(await reading, what).toStrictEqual(expected)
      }
    })
})
