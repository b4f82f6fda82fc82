import { describe, expect, test } from 'vitest'
import { checkName, checkNames } from '../../../src/options/names.js'
import { checkPrefix } from '../../../src/store/factory.js'
import { expectOptionError } from '../../support/option-error.js'

describe('lock names', () => {
  test.each(['', ' ', '{}', 'a\nb', 'a\0b', '\u{1F512}', '__proto__', 'x'.repeat(512), 'ä'.repeat(256), '\u{1F512}'.repeat(128)])(
    'accepts %j',
    (name) => {
      expect(checkName(name)).toBe(name)
    },
  )

  test.each([undefined, null, 5, Symbol('s'), {}, ['a'], () => 'a', 10n])('rejects %s, which is not a string', (name) => {
    const error = expectOptionError(() => checkName(name))
    expect(error.option).toBe('name')
    expect(error.message).toContain('must be a string')
  })

  test.each([['x'.repeat(513)], ['ä'.repeat(257)], ['\u{1F512}'.repeat(129)]])('rejects a name longer than 512 bytes: %s', (name) => {
    const { message } = expectOptionError(() => checkName(name))
    expect(message).toContain(`at most 512 bytes in UTF-8, but is ${Buffer.byteLength(name)}`)
    expect(message.length).toBeLessThan(250)
  })

  test.each(['\ud800', 'a\udc00b', '\udc00\ud800'])('rejects a lone surrogate: %j', (name) => {
    expect(expectOptionError(() => checkName(name)).message).toContain('lone surrogate')
  })

  test('accepts one name or a non-empty array of names', () => {
    expect(checkNames('a')).toEqual(['a'])
    expect(checkNames(['b', 'a'])).toEqual(['b', 'a'])
    expect(checkNames(Array(25_000).fill('a'))).toHaveLength(25_000)
    expect(() => checkNames(Array(2 ** 32 - 1))).toThrow('at most 20000 names')
    expect(expectOptionError(() => checkNames([])).message).toContain('must contain at least one name')
    expect(expectOptionError(() => checkNames(['a', 1])).option).toBe('name')
    expect(expectOptionError(() => checkNames({ 0: 'a' })).option).toBe('name')
    // A sparse array: `map` skips holes.
    expect(expectOptionError(() => checkNames(new Array(2).fill('a', 1))).message).toContain('name must be a string; got undefined')
  })
})

describe('key prefixes', () => {
  test.each(['', 'p:', 'a b', '{tag}:', 'x{', '}{', '{a}{}', 'x'.repeat(512)])('accepts %j', (prefix) => {
    expect(checkPrefix(prefix)).toBe(prefix)
  })

  test.each([5, null, '{}', 'a{}b', 'x'.repeat(513), 'a\ud800'])('rejects %j', (prefix) => {
    expect(expectOptionError(() => checkPrefix(prefix)).option).toBe('prefix')
  })
})
