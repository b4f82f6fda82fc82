import { describe, expect, test } from 'vitest'
import * as dashboard from '../../src/dashboard/index.js'
import { ERROR_CODES } from '../../src/errors.js'
import * as fence from '../../src/fence/index.js'
import * as main from '../../src/index.js'
import * as memory from '../../src/memory.js'
import * as nestjs from '../../src/nestjs/index.js'
import * as opentelemetry from '../../src/opentelemetry/index.js'
import { ACQUIRE_DEFAULTS } from '../../src/options/acquire.js'
import { LOCKSMITH_OPTION_NAMES as LOCKSMITH_OPTIONS } from '../../src/options/locksmith.js'
import * as store from '../../src/store/index.js'
import * as clients from '../../src/store/redis/clients/index.js'
import * as testing from '../../src/testing/index.js'
import { listFiles, read } from './project-files.js'

/** Checks that the docs list exactly the package's exports, options and defaults, members, errors, events and warnings. */

const ERROR_CODE = /\bLOCK_[A-Z_]+\b/g
const sources = listFiles('src', '.ts')

/** Returns the distinct matches of the pattern's first capture group. */
const captureAll = (text: string, pattern: RegExp): string[] => [
  ...new Set(Array.from(text.matchAll(pattern), ([, name]) => name as string)),
]

/** Returns the exports of an entry point. Type exports can only be read from its source. */
const getExports = (file: string, module: object): string[] => {
  const text = read(file).replace(/^export \* from '\.\/(.*)\.js'$/gm, (_, name) => read(`src/${name}.ts`))
  const lists = captureAll(text, /^export (?:type )?\{([^}]*)\}/gm).join()
  return [...new Set([...Object.keys(module), ...captureAll(lists, /(\w+)\s*(?:,|$)/g)])]
}

const getInterfaceBody = (file: string, name: string): string => {
  const body = new RegExp(`^export interface ${name}\\b.*\\{\\n([\\s\\S]*?)^\\}`, 'm').exec(read(file))?.[1]
  if (body === undefined) throw new Error(`${file} has no interface ${name}`)
  return body
}
const getMembers = (file: string, name: string): string[] => captureAll(getInterfaceBody(file, name), /^ {2}(?:readonly )?(\w+)[?(<:]/gm)
const getMethods = (file: string, name: string): string[] => {
  const [, body = ''] = new RegExp(`^export class ${name}\\b.*\\{\\n([\\s\\S]*?)^\\}`, 'm').exec(read(file)) ?? []
  return captureAll(body, /^ {2}(?:async |get )?(?!constructor)(\w+)\(/gm)
}

/** The fields shared by all claim events and by all lock events. */
const COMMON: Record<string, string[]> = { OfClaim: ['name', 'id'], OfLock: ['name', 'id', 'fencingToken'] }

/** Each event with its fields, as `channel: name, id`. */
const events = Array.from(
  getInterfaceBody('src/events.ts', 'LockEvents').matchAll(/^ {2}'(.*)': (\w*)(?:.*\{\n([\s\S]*?)^ {2}\})?/gm),
  ([, channel, common = '', body = '']) => `${channel}: ${[...(COMMON[common] ?? []), ...captureAll(body, /^ {4}(\w+):/gm)].join(', ')}`,
)

/** Codes passed to `warn`, codes from the client adapters, and the errors that `using` emits as warnings when it cannot throw them. */
const warnings = [
  ...sources.flatMap((file) => captureAll(read(file), /\bwarn(?:ing)?\(\s*'([A-Z_]+)'/g)),
  ...sources
    .filter((file) => file.startsWith('src/store/redis/clients/'))
    .flatMap((file) => captureAll(read(file), /\{ code: '([A-Z_]+)'/g)),
  ...['LOCK_LOST', 'LOCK_UNAVAILABLE'],
]

/** Returns the text between a heading and the next heading of any level. */
const getSection = (page: string, heading: string): string => page.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''

/** Returns the cells of the table under `heading` whose first column is titled `column`. */
function getRows(page: string, heading: string, column: string): string[][] {
  const tables = getSection(page, heading).split(/\n(?!\|)/)
  const lines = tables.flatMap((table) => table.trim().split('\n')).map((line) => line.split('|').map((cell) => cell.trim()))
  const first = lines.findIndex((cells) => cells[1] === column) + 2
  const end = lines.findIndex((cells, i) => i >= first && cells.length === 1)
  return lines.slice(first, end === -1 ? undefined : end).map((cells) => cells.slice(1, -1))
}

/** Returns the names in code spans, without call arguments. */
const getCodeNames = (cell = ''): string[] => captureAll(cell, /`([\w:]+)[^`]*`/g)
const firstCells = (heading: string, column: string) => (page: string) =>
  getRows(page, heading, column).flatMap(([cell]) => getCodeNames(cell))
/** Returns the `names` that appear in a code span under the heading. */
const mentioned = (heading: string, names: readonly string[]) => (page: string) => {
  const code = captureAll(getSection(page, heading), /`([^`\n]+)`/g).join('\n')
  return names.filter((name) => new RegExp(`\\b${name}\\b`).test(code))
}

const exported = (entry: string) => (page: string) => {
  const row = getRows(page, 'Exports', 'import from').find(([cell]) => cell === `\`${entry}\``) ?? []
  return row.slice(1).flatMap(getCodeNames)
}

const formatDefault = (value: unknown): string => {
  if (value === undefined) return 'none'
  return typeof value === 'number' && Number.isFinite(value) ? value.toLocaleString('en') : `\`${value}\``
}
const defaults = Object.entries(ACQUIRE_DEFAULTS).map(([option, value]) => `${option}: ${value === 0 ? '0' : formatDefault(value)}`)

const DEFINITIONS_HEADING = 'Mutex, semaphore, read-write lock'
const definitionMembers = [
  ['lock-definition', 'Recipe'],
  ['semaphore', 'Semaphore'],
  ['semaphore', 'SemaphoreOptions'],
  ['read-write-lock', 'ReadWriteLock'],
].flatMap(([file, name]) => getMembers(`src/locks/${file}.ts`, name as string))
const v2Members = getMembers('src/v2/lock-function.ts', 'LockFunction')
const filters = getMembers('src/locksmith/locksmith.ts', 'QueryFilter')
const releaseFields = getMembers('src/locks/held-lock.ts', 'ReleaseOutcome')
const clockMembers = getMethods('src/testing/fake-clock.ts', 'FakeClock')

type Check = [what: string, offered: readonly string[], documented: (page: string) => string[]]

const CHECKS: Check[] = [
  ['exports of halocksmith', getExports('src/index.ts', main), exported('halocksmith')],
  ['exports of halocksmith/memory', getExports('src/memory.ts', memory), exported('halocksmith/memory')],
  ['exports of halocksmith/store', getExports('src/store/index.ts', store), exported('halocksmith/store')],
  ['exports of halocksmith/testing', getExports('src/testing/index.ts', testing), exported('halocksmith/testing')],
  ['exports of halocksmith/dashboard', getExports('src/dashboard/index.ts', dashboard), exported('halocksmith/dashboard')],
  ['exports of halocksmith/fence', getExports('src/fence/index.ts', fence), exported('halocksmith/fence')],
  ['exports of halocksmith/nestjs', getExports('src/nestjs/index.ts', nestjs), exported('halocksmith/nestjs')],
  ['exports of halocksmith/opentelemetry', getExports('src/opentelemetry/index.ts', opentelemetry), exported('halocksmith/opentelemetry')],
  ['exports of halocksmith/clients', getExports('src/store/redis/clients/index.ts', clients), exported('halocksmith/clients')],
  ['options of createLocksmith', [...LOCKSMITH_OPTIONS], firstCells('createLocksmith', 'option')],
  [
    'acquire options and their defaults',
    defaults,
    (page) => getRows(page, 'Acquire options', 'option').map(([option, , defaultValue]) => `${getCodeNames(option)}: ${defaultValue}`),
  ],
  ['options of close', getMembers('src/locksmith/locksmith.ts', 'CloseOptions'), firstCells('close', 'option')],
  ['options of the v2 API', getMembers('src/v2/options.ts', 'HalocksmithOptions'), firstCells('v2 API', 'option')],
  [
    'options of a MemoryStore',
    getMembers('src/store/memory/memory-store.ts', 'MemoryStoreOptions'),
    firstCells('Stores and tests', 'option'),
  ],
  ['filters of query', filters, mentioned('query', filters)],
  ['methods of a locksmith', getMembers('src/locksmith/locksmith.ts', 'Locksmith'), firstCells('Locksmith', 'method')],
  ['members of a held lock', getMembers('src/locks/held-lock.ts', 'HeldLock'), firstCells('Held lock', 'member')],
  ['fields of a release result', releaseFields, mentioned('Held lock', releaseFields)],
  ['members and options of lock definitions', definitionMembers, mentioned(DEFINITIONS_HEADING, definitionMembers)],
  ['fields of query', getMembers('src/locks/lock-info.ts', 'LockInfo'), firstCells('query', 'field')],
  ['members of a lock function', v2Members, mentioned('v2 API', v2Members)],
  ['methods of a TestStore', getMethods('src/testing/test-store.ts', 'TestStore'), firstCells('Stores and tests', 'method')],
  ['members of a FakeClock', clockMembers, mentioned('Stores and tests', clockMembers)],
  [
    'error codes',
    ERROR_CODES,
    (page) =>
      page
        .split('\n')
        .filter((line) => line.startsWith('#'))
        .flatMap((line) => line.match(ERROR_CODE) ?? []),
  ],
  [
    'events, with their fields',
    events,
    (page) => getRows(page, 'Events', 'channel').map(([channel, fields]) => `${getCodeNames(channel)}: ${getCodeNames(fields).join(', ')}`),
  ],
  ['warning codes', warnings, firstCells('Warnings', 'code')],
]

/** The v2 API reference is in the upgrade guide. */
const page = read('docs/api.md') + read('docs/upgrading.md')
const sorted = (names: readonly string[]): string[] => [...new Set(names)].sort()

test.each(CHECKS)('the docs list the %s', (_, actual, documented) => {
  expect(sorted(documented(page))).toEqual(sorted(actual))
  expect(actual).not.toEqual([])
})

test('ERROR_CODES contains every error code used in the sources', () => {
  const inSources = new Set(sources.flatMap((file) => read(file).match(ERROR_CODE) ?? []))
  expect([...inSources].sort()).toEqual([...ERROR_CODES].sort())
})

describe('the check detects a wrong name in the', () => {
  test.each(CHECKS)('%s', (_, actual, documented) => {
    const name = (actual.at(-1) as string).replace(/: .*/, '')
    const changed = page.replace(new RegExp(`(?<![\\w:])${name}\\b`, 'g'), 'LOCK_GONE')
    expect(sorted(documented(changed))).not.toEqual(sorted(actual))
  })
})
