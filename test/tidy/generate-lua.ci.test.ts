import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { generate } from '../../scripts/generate-lua.mjs'

let luaDir: string

beforeEach(() => {
  luaDir = mkdtempSync(join(tmpdir(), 'halocksmith-lua-'))
})

afterEach(() => rmSync(luaDir, { recursive: true }))

function write(files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    const file = join(luaDir, path)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
  }
}

/** Evaluates the generated module and returns its exports. */
function loadGenerated(): Record<string, string> {
  const names: string[] = []
  const code = generate(luaDir).replace(/export const (\w+): string/g, (_, name: string) => {
    names.push(name)
    return `const ${name}`
  })
  return new Function(`${code}; return { ${names.join(', ')} }`)()
}

const HEADER = '-- Does something.\n-- KEYS[1]  the key\n-- ARGV[1]  the value\n-- Returns  it\n'
const BODY = 'return KEYS[1] .. ARGV[1]\n'
const entryIncluding = (...paths: string[]) => HEADER + paths.map((path) => `--- @include "${path}"\n`).join('') + BODY

describe('generated module', () => {
  test('exports one constant per entry script', () => {
    write({ 'one.lua': HEADER + BODY, 'two-words.lua': HEADER + BODY, 'ops/none.lua': 'not an entry' })
    const { one, twoWords, ...others } = loadGenerated()
    expect(others).toEqual({})
    expect([one, twoWords]).toEqual([BODY.trimEnd(), BODY.trimEnd()])
  })

  test('strips comment lines, blank lines and indentation', () => {
    write({ 'one.lua': `${HEADER}\nif KEYS[1] then\n  -- why\n\tlocal s = '  -- not a comment' -- kept\nend\r\n${BODY}` })
    expect(loadGenerated().one).toBe("if KEYS[1] then\nlocal s = '  -- not a comment' -- kept\nend\nreturn KEYS[1] .. ARGV[1]")
  })

  test('abbreviates frequent identifiers, except in strings, comments and longer names', () => {
    write({ 'one.lua': `${HEADER}local state_key = state.holder .. 'state' .. "holder" -- state\n${BODY}` })
    expect(loadGenerated().one?.split('\n')[0]).toBe(`local state_key = z.h .. 'state' .. "holder" -- state`)
  })

  test('rejects an identifier that collides with an abbreviation', () => {
    write({ 'one.lua': `${HEADER}local h = 1\n${BODY}` })
    expect(() => generate(luaDir)).toThrow("one.lua: 'h' is reserved as an abbreviation")
  })

  test('preserves backslashes, backticks and dollar-brace sequences', () => {
    const line = "local s = 'a\\n`${b}\\''"
    write({ 'one.lua': `${HEADER}${line}\n${BODY}` })
    expect(loadGenerated().one?.split('\n')[0]).toBe(line)
  })
})

describe('includes', () => {
  test('are expanded in place, recursively and only once', () => {
    write({
      'one.lua': entryIncluding('includes/b', 'includes/a'),
      'includes/a.lua': '-- Defines a.\nlocal a = 1\n',
      'includes/b.lua': '-- Defines b.\n--- @include "includes/a"\nlocal b = a\n',
    })
    expect(loadGenerated().one).toBe(`local a = 1\nlocal b = a\n${BODY.trimEnd()}`)
  })

  test.each([
    ['a missing file', { 'one.lua': entryIncluding('includes/x') }, 'one.lua: includes "includes/x", but includes/x.lua does not exist'],
    [
      'a circular include',
      {
        'one.lua': entryIncluding('includes/a'),
        'includes/a.lua': '-- Defines a.\n--- @include "includes/b"\n',
        'includes/b.lua': '-- Defines b.\n--- @include "includes/a"\n',
      },
      'includes/b.lua: circular include of "includes/a"',
    ],
    [
      'a name that is defined in two files',
      {
        'one.lua': entryIncluding('includes/a', 'includes/b'),
        'includes/a.lua': '-- Defines f.\nlocal function f() end\n',
        'includes/b.lua': '-- Defines f.\nlocal g, f = 1, 2\n',
      },
      "includes/b.lua: 'f' is already defined in includes/a.lua",
    ],
    ['a malformed include', { 'one.lua': `${HEADER}-- @include includes/a\n${BODY}` }, 'one.lua:5: an include must be on its own line'],
  ])('rejects %s', (_title, files, message) => {
    write(files as Record<string, string>)
    expect(() => generate(luaDir)).toThrow(message)
  })
})

describe('headers', () => {
  const op = (text: string) => ({ 'one.lua': entryIncluding('ops/do-it'), 'ops/do-it.lua': text })

  test('accepts a complete header', () => {
    write(op('-- Defines do_it. Fields: id\n-- Reply: { 1 }\nlocal function do_it() end\n'))
    expect(() => generate(luaDir)).not.toThrow()
  })

  test.each([
    ['an entry script without KEYS', { 'one.lua': BODY }, 'one.lua: the header does not document KEYS'],
    ['an entry script without Returns', { 'one.lua': HEADER.replace('Returns', 'gives') + BODY }, 'does not document Returns'],
    ['an undocumented key', { 'one.lua': `${HEADER}local x = KEYS[2]\n${BODY}` }, 'does not document KEYS[2]'],
    ['an unused argument', { 'one.lua': `${HEADER}return KEYS[1]\n` }, 'documents ARGV[1], which the script does not read'],
    [
      'an undocumented argument that only an included file reads',
      { 'one.lua': entryIncluding('includes/a'), 'includes/a.lua': '-- Defines a.\nlocal a = ARGV[#KEYS + 1]\n' },
      'does not document ARGV[#KEYS + 1]',
    ],
    ['a header that is not at the top', { 'one.lua': `local x = 1\n${HEADER}${BODY}` }, 'does not document KEYS'],
    ['an included file without a header', op('local function do_it() end\n'), 'ops/do-it.lua: must begin with a comment'],
    ['a misnamed operation', op('-- Defines other. Fields: none\n-- Reply: 1\nlocal function other() end\n'), 'Defines do_it'],
    ['an operation without its fields', op('-- Defines do_it.\n-- Reply: 1\nlocal function do_it() end\n'), 'is missing "Fields:"'],
    ['an operation without its reply', op('-- Defines do_it. Fields: none\nlocal function do_it() end\n'), 'is missing "Reply:"'],
    ['an undefined operation', op('-- Defines do_it. Fields: none\n-- Reply: 1\n'), 'ops/do-it.lua: does not define do_it'],
  ])('rejects %s', (_title, files, message) => {
    write(files as Record<string, string>)
    expect(() => generate(luaDir)).toThrow(message)
  })
})

describe('multi-line strings and comments', () => {
  test.each([
    ['a long string', 'local s = [[a\n-- b]]'],
    ['a long string with a level', 'local s = [==[a]==]'],
    ['a long comment', '--[[ a\nb ]]'],
    ['a long comment after code', 'local x = 1 --[=[ a ]=]'],
    ['a string with a line continuation', "local s = 'a\\\n-- b'"],
    ['an unterminated string', 'local s = "a'],
  ])('rejects %s', (_title, code) => {
    write({ 'one.lua': `${HEADER}${code}\n${BODY}` })
    expect(() => generate(luaDir)).toThrow(/one\.lua:5: /)
  })

  test.each(["local s = 'a[[b]] --[[' -- [[ not long", "local s = t[u[1]] .. '\\\\'"])('accepts the single-line code %s', (code) => {
    write({ 'one.lua': `${HEADER}${code}\n${BODY}` })
    expect(loadGenerated().one).toContain(code)
  })
})

describe('source directory', () => {
  test('must contain an entry script', () => {
    expect(() => generate(luaDir)).toThrow('no entry script found')
  })
})
