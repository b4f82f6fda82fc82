import { linkSync, mkdirSync, readdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeEach, describe, expect, test } from 'vitest'
import { checkName } from '../../../src/options/names.js'
import { toPathLockName } from '../../../src/options/path-names.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { expectOptionError } from '../../support/option-error.js'

const nameOf = (path: unknown): string => toPathLockName(path, 'linux')

let dir: string
beforeEach(() => {
  dir = realpathSync(createTempDir('paths'))
})

describe('the stored format', () => {
  test.each([
    ['linux', '/srv/My App/Cafe\u0301.json', '/srv/My App/Cafe\u0301.json'],
    ['linux', '/', '/'],
    ['darwin', '/Users/Me/Cafe\u0301.json', '/users/me/caf\u00e9.json'],
    ['win32', 'C:/Users/Me/Cafe\u0301.json', 'c:\\users\\me\\caf\u00e9.json'],
    ['win32', 'C:/', 'c:\\'],
    ['linux', `/srv/${'a/'.repeat(253)}b`, `/srv/${'a/'.repeat(253)}b`],
    [
      'linux',
      `/srv/${'a/'.repeat(253)}bc`,
      `/srv/${'a/'.repeat(17)}a…${'a/'.repeat(29)}bc#54765a612edaf30339b591011cf0e72e871ecfdbfeef13e25e643c3aab2ec46e`,
    ],
  ] as const)('on %s, example %#', (platform, path, name) => {
    expect(toPathLockName(path, platform)).toBe(name)
  })
})

test('every spelling has the same name, before and after the file and its directory exist', () => {
  const file = join(dir, 'real/data/a b.json')
  mkdirSync(join(dir, 'real/sub'), { recursive: true })
  const links = {
    sub: 'real/sub',
    data: 'real/data/',
    absolute: file,
    chain: 'absolute',
    'real/sub/up': '../data/a b.json',
    through: 'sub/../data',
    detour: 'missing/../real',
  }
  for (const [link, target] of Object.entries(links)) symlinkSync(target, join(dir, link))
  const spellings = [
    ...[file, `${file}/`, `/${file}//.`, relative('.', file), `/..${file}`, pathToFileURL(file), pathToFileURL(file).href],
    ...['absolute', 'chain', 'chain/', 'sub/up'].map((path) => `${dir}/${path}`),
    ...['data', 'sub/../data', 'through', 'detour/data', 'missing/../data', `${'./'.repeat(3_000)}data`].map(
      (path) => `${dir}/${path}/a b.json`,
    ),
  ]
  const expected = spellings.map(() => file)
  expect(spellings.map(nameOf)).toEqual(expected)
  mkdirSync(join(dir, 'real/data'))
  expect(spellings.map(nameOf)).toEqual(expected)
  writeFileSync(file, '')
  expect(spellings.map(nameOf)).toEqual(expected)
})

test('on Linux, different paths have different names', ({ skip }) => {
  const files = ['a', 'A', 'a ', 'a.', 'a\\b', 'a\nb', '%61', 'a?#', '~', '\u00e9', 'e\u0301', '😀'].map((name) => join(dir, name))
  for (const file of files) writeFileSync(file, '')
  skip(readdirSync(dir).length < files.length, 'the file system ignores case or Unicode normalization')
  linkSync(join(dir, 'a'), join(dir, 'hard'))
  files.push(join(dir, 'hard'), join(dir, 'a/below-a-file'))
  expect(files.map(nameOf)).toEqual(files)
  expect(files.map((file) => nameOf(pathToFileURL(file)))).toEqual(files)
})

test('a lone surrogate names the file that node:fs creates for it', () => {
  const before = nameOf(join(dir, '\ud800'))
  writeFileSync(join(dir, '\ud800'), '')
  expect(before).toBe(realpathSync.native(join(dir, '\ud800')))
})

test.each([
  ['four-byte characters', `${'😀'.repeat(60)}/`.repeat(3)],
  ['a component that is too long for the file system', `${'x'.repeat(600)}/`],
  ['more than PATH_MAX bytes', `${'x'.repeat(200)}/`.repeat(30)],
])('a path with %s has a valid name that shows the file', (_, middle) => {
  symlinkSync('.', join(dir, 'link'))
  const name = nameOf(`${dir}/${middle}a/${middle}report.json`)
  expect(checkName(name)).toMatch(/^\/.*….*\/report\.json#[\da-f]{64}$/)
  expect(nameOf(`${dir}/link/${middle}a/${middle}report.json`)).toBe(name)
  expect(nameOf(`${dir}/${middle}b/${middle}report.json`)).not.toBe(name)
})

test.each([
  ['darwin', '/caf\u00e9', ['/CAF\u00c9', '/cafe\u0301', '/CAFE\u0301/']],
  ['darwin', '/strasse', ['/Straße', '/STRA\u1e9eE']],
  ['darwin', '/οδος', ['/ΟΔΟΣ', '/οδοσ']],
  ['win32', 'c:\\a\\b c', ['C:/A/B C/', 'C:\\a\\x\\..\\b c', '\\\\?\\C:\\a\\b c', '//./c:/a/b c', new URL('file:///C:/a/b%20c')]],
  ['win32', '\\\\host\\share\\a', ['//HOST/Share/a', '\\\\?\\UNC\\host\\share\\a', new URL('file://host/share/a')]],
] as const)('on %s, all spellings of %s have one name', (platform, name, spellings) => {
  expect(spellings.map((path) => toPathLockName(path, platform))).toEqual(spellings.map(() => name))
})

describe('rejects', () => {
  test.each([
    [undefined, 'path must be a string or a file: URL; got undefined'],
    [Buffer.from('a'), 'path must be a string or a file: URL; got an object'],
    ['', 'path must not be empty'],
    ['a\0', 'path must not contain a null byte'],
    ['file:///a%00', 'path must not contain a null byte'],
    ['file://host/a', 'path must be the file: URL of a local path'],
    [new URL('redis://me:secret@host'), 'got "redis://***@host"'],
  ])('%o', (path, message) => {
    expect(expectOptionError(() => nameOf(path))).toMatchObject({ option: 'path', message: expect.stringContaining(message) })
  })

  test.each(['loop', 'loop/a', 'missing/../loop'])('a link to itself through %s', (target) => {
    symlinkSync(target, join(dir, 'loop'))
    const error = expectOptionError(() => nameOf(join(dir, 'loop')))
    expect(error).toMatchObject({ message: expect.stringContaining('path could not be resolved (ELOOP'), cause: { code: 'ELOOP' } })
  })
})
