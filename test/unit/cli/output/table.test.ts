import { afterEach, describe, expect, test, vi } from 'vitest'
import { createStyler, formatTable, toSafeJson, truncate, wrapCharacters, wrapWords } from '../../../../src/cli/output/table.js'
import { escapeControls } from '../../../../src/util/quote.js'

afterEach(() => vi.unstubAllEnvs())

const ROWS = [
  ['NAME', 'WHO', 'N'],
  ['a very long name of a lock', 'host:1', '3'],
  ['名前', 'e\u0301', '12'],
]

describe('a table', () => {
  test('aligns columns that contain wide and zero-width characters', () => {
    const lines = formatTable(ROWS).flat()
    expect(lines).toEqual([
      'NAME                        WHO     N',
      'a very long name of a lock  host:1  3',
      '名前                        e\u0301       12',
    ])
  })

  test('lets one long cell overflow instead of padding every row', () => {
    const [head, short, long] = formatTable([ROWS[0]!, ['short', 'host:1', '3'], ['L'.repeat(300), 'host:1', '3']]).flat()
    expect(head!.indexOf('WHO')).toBe(short!.indexOf('host'))
    expect(short!.length).toBeLessThan(80)
    expect(long).toBe(`${'L'.repeat(300)}  host:1  3`)
  })

  test('supports more rows than the maximum number of function arguments', () => {
    expect(formatTable(Array.from({ length: 200_000 }, () => ['a']))).toHaveLength(200_000)
  })

  test('continues a row on the next line after a value that is wider than its column', () => {
    expect(formatTable(ROWS, 30, { flexible: ['NAME'] })).toEqual([
      ['NAME  WHO     N'],
      ['a very long name of a lock', '      host:1  3'],
      ['名前  e\u0301       12'],
    ])
  })

  test('omits optional columns before it breaks a row', () => {
    expect(formatTable(ROWS, 30, { flexible: ['NAME'], optional: ['WHO', 'N'] })[1]).toEqual(['a very long name of a lock  3'])
  })
})

test('wraps text at its spaces, or wherever a line is full', () => {
  expect(wrapWords('a bc defghi j', 4)).toEqual(['a bc', 'defghi', 'j'])
  expect(wrapCharacters('名前名前a', 5)).toEqual(['名前', '名前a'])
})

test('truncates strings at character boundaries', () => {
  expect(truncate('名前名前', 5)).toBe('名前…')
  expect(truncate('名前', 4)).toBe('名前')
  expect(truncate('abc', 2)).toBe('a…')
})

test('escapes control characters in untrusted strings', () => {
  expect(escapeControls('a\u001b[31m\u009b\n\u202eb')).toBe('a\\u001b[31m\\u009b\\u000a\\u202eb')
  const value = { 'a\u009b': '\u001b\u2028\n' }
  expect(toSafeJson(value)).toBe('{\n  "a\\u009b": "\\u001b\\u2028\\n"\n}')
  expect(JSON.parse(toSafeJson(value))).toEqual(value)
})

test.each([
  [{ isTTY: true }, {}, '\u001b[31mx\u001b[39m'],
  [{ isTTY: false }, {}, 'x'],
  [{ isTTY: true }, { NO_COLOR: '1' }, 'x'],
  [{ isTTY: true }, { NO_COLOR: '' }, '\u001b[31mx\u001b[39m'],
  [{ isTTY: true }, { TERM: 'dumb' }, 'x'],
])('selects colors for the stream %j and the environment %j', (stream, env, text) => {
  for (const [name, value] of Object.entries({ TERM: 'xterm', NO_COLOR: '', ...env })) vi.stubEnv(name, value)
  expect(createStyler(stream)('red', 'x')).toBe(text)
})
