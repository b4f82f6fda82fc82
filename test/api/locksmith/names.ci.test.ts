import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { describeEachStore } from '../../support/stores.js'
import { anyCharacter, fuzzParams } from '../../support/util/fuzz.js'

/** Names that break naive key construction: each is a distinct lock and is returned exactly as given. */

const NAMES = [
  ...['', ' ', '  ', '\t', '\n', 'a\nb', 'a\r\nb', '\0', 'a\0b', '\x7f', '\u2028'],
  ...['{', '}', '{}', '}{', '{a}', 'a}', 'a{', 'a%7D', 'a%7B', 'a%', 'a%25', 'a%257D', '%', '%%', '%7B%7D', '{a}:queue', '{a}:waiters'],
  ...['a', 'A', 'a ', ' a', ':queue', 'inbox:x', '*', '?', '[a]', 'a*', '\\', '\\*', '"', "'", '`', '$(x)', '-', '--', '1', '0', '1.5'],
  ...['__proto__', 'constructor', 'hasOwnProperty', 'toString', 'token', 'mode', 'used', 'undefined', 'null', 'x 1 2 3', 'A s.1 x 1'],
  ...['ä', 'a\u0308', '\u00e4', '\u{1F512}', '\u{1F468}\u200D\u{1F469}', '\ufeff', '\uffff', 'ﬁ', 'İ', '日本', '\u202Eabc'],
  ...['x'.repeat(511), 'x'.repeat(512), 'ä'.repeat(256), '\u{1F512}'.repeat(128), '%'.repeat(512), '{'.repeat(512)],
]
/** 'ä' is listed twice: as a literal and as an escape sequence. */
const UNIQUE = [...new Set(NAMES)]

/** Characters and words with a special meaning in keys, patterns, scripts and notifications. */
const SPECIAL = [...'%{}:*?[]\\ \n\0"\'257BDbd.-', ':queue', ':waiters', 'inbox:', 'token', '__proto__', '\u{1F512}', 'ä']
const anyName = fc.oneof(fc.string({ unit: fc.constantFrom(...SPECIAL), maxLength: 8 }), fc.string({ unit: anyCharacter, maxLength: 20 }))
const anyNames = fc.uniqueArray(
  anyName.filter((text) => Buffer.from(text).toString() === text),
  { minLength: 2, maxLength: 12 },
)

describeEachStore((store) => {
  const { create, redis } = store

  describe('unusual names', () => {
    test('are independent locks, and each is exclusive', async () => {
      const [a, b] = [create(), create()]
      const locks = await Promise.all(UNIQUE.map((name) => a.tryAcquire(name)))
      expect(locks.map((lock) => lock?.name)).toEqual(UNIQUE)
      expect(await Promise.all(UNIQUE.map((name) => b.tryAcquire(name)))).toEqual(UNIQUE.map(() => null))
      if (redis) expect(await redis.keys()).toHaveLength(UNIQUE.length)
      const results = await Promise.all(locks.map((lock) => lock?.release()))
      expect(results).toEqual(UNIQUE.map(() => ({ released: true })))
      await store.expectNoLocks()
    })

    test('are returned unchanged by a query, singly and all together', async () => {
      const [a, b] = [create(), create()]
      await Promise.all(UNIQUE.map((name) => a.acquire(name)))
      const snapshot = await b.query()
      expect(snapshot.held.map(({ name }) => name).toSorted()).toEqual(UNIQUE.toSorted())
      for (const name of UNIQUE) expect((await b.query({ name })).held.map((info) => info.name)).toEqual([name])
    })

    test('are matched exactly by a prefix query', async () => {
      const locksmith = create()
      await Promise.all(UNIQUE.map((name) => locksmith.acquire(name)))
      for (const prefix of ['', 'a', 'a%', 'a%7', '{', '%', '*', '[', '\\', '__', '\0', '\u{1F512}', 'ä', 'x'.repeat(500)]) {
        const { held } = await locksmith.query({ prefix })
        expect(held.map(({ name }) => name).toSorted()).toEqual(UNIQUE.filter((name) => name.startsWith(prefix)).toSorted())
      }
    })

    test('can pass to the next waiter and be force-released', async () => {
      const [a, b] = [create(), create()]
      await Promise.all(
        UNIQUE.map(async (name) => {
          const first = await a.acquire(name)
          const second = b.acquire(name, { waitMs: 10_000 })
          await first.release()
          const lock = await second
          expect(lock.fencingToken).toBeGreaterThan(first.fencingToken)
          expect(await a.forceRelease(name)).toBe(1)
        }),
      )
      await store.expectNoLocks()
    })

    test('survive serialize() and restore() in another locksmith', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire(UNIQUE)
      const restored = await b.restore(lock.serialize())
      expect(restored.names).toEqual(UNIQUE.toSorted())
      await expect(restored.release()).resolves.toEqual({ released: true })
    })

    test('work as semaphores and read-write locks', async () => {
      const locksmith = create()
      for (const name of ['', '{}', '\0', '__proto__', '\u{1F512}']) {
        await locksmith.semaphore(name, 2).using(async () => {
          expect(await locksmith.semaphore(name, 2).tryAcquire({ permits: 2 })).toBeNull()
        })
        await locksmith.readWriteLock(name).write.using(async () => {
          expect(await locksmith.readWriteLock(name).read.tryAcquire()).toBeNull()
        })
      }
    })
  })

  if (store.scope !== 'process')
    test.each(['', 'p', '{tag}:', 'a*[b]?\\', 'ä ', '\n'])('unusual names also work with the prefix %j', async (prefix) => {
      const locksmith = create({ prefix, allowUnusualNames: true })
      const names = ['', '{}', 'a', 'a}', '*', '\u{1F512}']
      const locks = await Promise.all(names.map((name) => locksmith.acquire(name)))
      expect((await locksmith.query()).held.map(({ name }) => name).toSorted()).toEqual(names.toSorted())
      expect((await locksmith.query({ prefix: 'a' })).held.map(({ name }) => name).toSorted()).toEqual(['a', 'a}'])
      for (const lock of locks) await expect(lock.release()).resolves.toEqual({ released: true })
    })

  describe("a claim's label and metadata", () => {
    test.each<Record<string, string>>([
      { a: '' },
      { '': 'x' },
      { a: '<script>' },
      { a: '\0\n\r' },
      { a: '\ud800' },
      { a: '\u{1F512}' },
      { a: 'x'.repeat(4_000) },
    ])('are returned unchanged: %j', async (metadata) => {
      const locksmith = create({ name: '"\n<b>\u{1F512}' })
      const lock = await locksmith.acquire('k', { metadata })
      const waiting = locksmith.acquire('k', { metadata })
      const { held } = await locksmith.query({ name: 'k' })
      expect(held[0]).toMatchObject({ metadata, label: '"\n<b>\u{1F512}' })
      await lock.release()
      await (await waiting).release()
    })
  })

  describe('random names', () => {
    test('distinct names are distinct locks, and each is returned unchanged', async () => {
      const [a, b] = [create(), create()]
      const property = fc.asyncProperty(anyNames, async (names) => {
        const half = Math.floor(names.length / 2)
        const locks = await Promise.all(names.map((name, i) => (i < half ? a : b).tryAcquire(name)))
        expect(locks.map((lock) => lock?.name)).toEqual(names)
        expect(await Promise.all(names.map((name, i) => (i < half ? b : a).tryAcquire(name)))).toEqual(names.map(() => null))
        expect((await a.query()).held.map((info) => info.name).sort()).toEqual(names.toSorted())
        expect(await a.forceRelease(names[0] as string)).toBe(1)
        const results = await Promise.all(locks.slice(1).map((lock) => lock?.release()))
        expect(results).toEqual(results.map(() => ({ released: true })))
      })
      await fc.assert(property, fuzzParams(25))
    })

    test('metadata is returned unchanged', async () => {
      const [a, b] = [create(), create()]
      const property = fc.asyncProperty(
        fc.dictionary(fc.string({ unit: anyCharacter }), fc.string({ unit: anyCharacter })),
        async (metadata) => {
          const lock = await a.acquire('k', { metadata })
          const [info] = (await b.query({ name: 'k' })).held
          expect(Object.entries(info?.metadata ?? {})).toEqual(Object.entries(metadata))
          await lock.release()
        },
      )
      await fc.assert(property, fuzzParams(50))
    })
  })
})

test('the fixture has many distinct names', () => {
  expect(UNIQUE.length).toBeGreaterThan(70)
})
