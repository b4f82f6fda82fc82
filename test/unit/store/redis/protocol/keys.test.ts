import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { encodeName, Keyspace } from '../../../../../src/store/redis/protocol/keys.js'

const keys = new Keyspace('p:')

/** Returns the part of a key that a Cluster hashes: between the first `{` and the next `}`, unless that is empty. */
function hashTag(key: string): string {
  const open = key.indexOf('{')
  const close = key.indexOf('}', open + 1)
  return open === -1 || close === -1 || close === open + 1 ? key : key.slice(open + 1, close)
}

const EDGE_CASE_NAMES = [
  ...['', '%', '%%', '{', '}', '{}', '}{', 'a}', 'a{', 'a%7D', 'a%7B', 'a%', 'a%25', 'a%257D', '%7D%25', '{a}:queue', 'a}:queue'],
  ...[
    ' ',
    'a b',
    'a\nb',
    'a\0b',
    '\u{1F512}',
    'ä',
    '__proto__',
    'constructor',
    ':queue',
    'inbox:x',
    '*',
    '?',
    '[a]',
    '\\',
    'a'.repeat(512),
  ],
]

const anyName = fc.oneof(fc.string({ unit: 'grapheme' }), fc.string({ unit: fc.constantFrom('%', '{', '}', '2', '5', '7', 'B', 'D', 'a') }))

describe('key names', () => {
  test('contain a plain name unchanged', () => {
    expect(keys.stateKey('orders/42')).toBe('p:{orders/42}')
    // The channel reveals only a digest of the session.
    expect(keys.inboxChannel('abc')).toBe('p:inbox:a9993e364706816aba3e25717850c26c9cd0d89d')
  })

  test.each([
    ['', '%'],
    ['{}', '%7B%7D'],
    ['100%', '100%25'],
  ])('encode the name %j as %j', (name, tag) => {
    expect(encodeName(name)).toBe(tag)
  })

  test('are distinct for edge-case names', () => {
    expect(new Set(EDGE_CASE_NAMES.map((name) => keys.stateKey(name))).size).toBe(EDGE_CASE_NAMES.length)
  })

  test.each(EDGE_CASE_NAMES)('put %j in the same slot as its queue and waiters, and parse back to the name', (name) => {
    const key = keys.stateKey(name)
    expect(hashTag(key)).toBe(encodeName(name))
    expect(hashTag(`${key}:queue`)).toBe(hashTag(key))
    expect(hashTag(`${key}:waiters`)).toBe(hashTag(key))
    expect(keys.parseStateKey(key)).toBe(name)
  })

  test('round-trip and are distinct for arbitrary names', () => {
    fc.assert(
      fc.property(anyName, anyName, (a, b) => {
        expect(keys.parseStateKey(keys.stateKey(a))).toBe(a)
        expect(hashTag(keys.stateKey(a))).toBe(encodeName(a))
        expect(keys.stateKey(a) === keys.stateKey(b)).toBe(a === b)
      }),
    )
  })

  test('start with the prefix, as do channels', () => {
    for (const name of EDGE_CASE_NAMES) expect(keys.stateKey(name).startsWith('p:')).toBe(true)
    expect(keys.inboxPrefix.startsWith('p:')).toBe(true)
  })

  test.each(['p:{a}:queue', 'p:{a}:waiters', 'p:inbox:x', 'p:a', 'q:{a}', '{a}', 'p:{a}{b}', 'p:{a{b}', ''])(
    '%j is not a state key',
    (key) => {
      expect(keys.parseStateKey(key)).toBeUndefined()
    },
  )
})

/** The relevant subset of the Redis glob rules for SCAN: `*` matches anything, and a backslash escapes the next character. */
function matches(pattern: string, key: string): boolean {
  const source = [...pattern.matchAll(/\\(.)|(\*)|(.)/gsu)].map(([, escaped, star, plain]) =>
    star ? '.*' : (escaped ?? plain ?? '').replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'),
  )
  return new RegExp(`^${source.join('')}$`, 'su').test(key)
}

describe('the SCAN pattern', () => {
  test('escapes glob characters', () => {
    expect(new Keyspace('a*[b]?\\:').scanPattern('x*')).toBe('a\\*\\[b\\]\\?\\\\:{x\\**}')
  })

  test('matches every name when the prefix is empty', () => {
    for (const name of EDGE_CASE_NAMES) expect(matches(keys.scanPattern(''), keys.stateKey(name))).toBe(true)
  })

  test('matches every name that starts with the prefix', () => {
    fc.assert(
      fc.property(anyName, anyName, (start, rest) => {
        expect(matches(keys.scanPattern(start), keys.stateKey(start + rest))).toBe(true)
      }),
    )
  })
})
