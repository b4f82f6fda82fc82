import { describe, expect, test } from 'vitest'
import * as dashboard from '../../src/dashboard/index.js'
import { ERROR_CODES } from '../../src/errors.js'
import * as fence from '../../src/fence/index.js'
import * as main from '../../src/index.js'
import * as memory from '../../src/memory.js'
import * as nestjs from '../../src/nestjs/index.js'
import * as opentelemetry from '../../src/opentelemetry/index.js'
import { ACQUIRE_DEFAULTS } from '../../src/options/acquire.js'
import { KNOWN as LOCKSMITH_OPTIONS } from '../../src/options/locksmith.js'
import * as store from '../../src/store/index.js'
import * as clients from '../../src/store/redis/clients/index.js'
import * as testing from '../../src/testing/index.js'
import { filesIn, read } from './tree.js'

/** The pages have everything that the package offers, and nothing else: exports, options with their defaults, members, errors, events, warnings. */

const ERROR_CODE = /\bLOCK_[A-Z_]+\b/g
const sources = filesIn('src', '.ts')

/** All that a pattern's first group finds, each once. */
const found = (text: string, pattern: RegExp): string[] => [...new Set(Array.from(text.matchAll(pattern), ([, name]) => name as string))]

/** What an entry point exports: names of types are in its text only. */
const exportsOf = (file: string, module: object): string[] => {
  const text = read(file).replace(/^export \* from '\.\/(.*)\.js'$/gm, (_, name) => read(`src/${name}.ts`))
  const lists = found(text, /^export (?:type )?\{([^}]*)\}/gm).join()
  return [...new Set([...Object.keys(module), ...found(lists, /(\w+)\s*(?:,|$)/g)])]
}

const interfaceIn = (file: string, name: string): string => {
  const body = new RegExp(`^export interface ${name}\\b.*\\{\\n([\\s\\S]*?)^\\}`, 'm').exec(read(file))?.[1]
  if (body === undefined) throw new Error(`${file} has no interface ${name}`)
  return body
}
const membersOf = (file: string, name: string): string[] => found(interfaceIn(file, name), /^ {2}(?:readonly )?(\w+)[?(<:]/gm)
const methodsOf = (file: string, name: string): string[] => {
  const [, body = ''] = new RegExp(`^export class ${name}\\b.*\\{\\n([\\s\\S]*?)^\\}`, 'm').exec(read(file)) ?? []
  return found(body, /^ {2}(?:async |get )?(?!constructor)(\w+)\(/gm)
}

/** What every message about a claim has, and every one about a lock. */
const COMMON: Record<string, string[]> = { OfClaim: ['name', 'id'], OfLock: ['name', 'id', 'fencingToken'] }

/** Each event with its fields, as `channel: name, id`. */
const events = Array.from(
  interfaceIn('src/events.ts', 'LockEvents').matchAll(/^ {2}'(.*)': (\w*)(?:.*\{\n([\s\S]*?)^ {2}\})?/gm),
  ([, channel, common = '', body = '']) => `${channel}: ${[...(COMMON[common] ?? []), ...found(body, /^ {4}(\w+):/gm)].join(', ')}`,
)

/** The codes in calls of `warn`, those of the client adapters, and the errors that `using` publishes when it has nobody to throw them at. */
const warnings = [
  ...sources.flatMap((file) => found(read(file), /\bwarn(?:ing)?\(\s*'([A-Z_]+)'/g)),
  ...sources.filter((file) => file.startsWith('src/store/redis/clients/')).flatMap((file) => found(read(file), /\{ code: '([A-Z_]+)'/g)),
  ...['LOCK_LOST', 'LOCK_UNAVAILABLE'],
]

/** The text below a heading, up to the next one of any level. */
const sectionOf = (page: string, heading: string): string => page.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''

/** The rows of the table below a heading whose first column has this title, as cells. */
function rowsOf(page: string, heading: string, column: string): string[][] {
  const tables = sectionOf(page, heading).split(/\n(?!\|)/)
  const lines = tables.flatMap((table) => table.trim().split('\n')).map((line) => line.split('|').map((cell) => cell.trim()))
  const first = lines.findIndex((cells) => cells[1] === column) + 2
  const end = lines.findIndex((cells, i) => i >= first && cells.length === 1)
  return lines.slice(first, end === -1 ? undefined : end).map((cells) => cells.slice(1, -1))
}

/** The names in code font; of calls the name alone. */
const namesIn = (cell = ''): string[] => found(cell, /`([\w:]+)[^`]*`/g)
const firstCells = (heading: string, column: string) => (page: string) => rowsOf(page, heading, column).flatMap(([cell]) => namesIn(cell))
/** Those of `names` that stand in code font anywhere below the heading. */
const mentioned = (heading: string, names: readonly string[]) => (page: string) => {
  const code = found(sectionOf(page, heading), /`([^`\n]+)`/g).join('\n')
  return names.filter((name) => new RegExp(`\\b${name}\\b`).test(code))
}

const exported = (entry: string) => (page: string) => {
  const row = rowsOf(page, 'Exports', 'import from').find(([cell]) => cell === `\`${entry}\``) ?? []
  return row.slice(1).flatMap(namesIn)
}

const shown = (value: unknown): string => {
  if (value === undefined) return 'none'
  return typeof value === 'number' && Number.isFinite(value) ? value.toLocaleString('en') : `\`${value}\``
}
const defaults = Object.entries(ACQUIRE_DEFAULTS).map(([option, value]) => `${option}: ${value === 0 ? '0' : shown(value)}`)

const RECIPES = 'Mutex, semaphore, read-write lock'
const recipeMembers = [
  ['recipe', 'Recipe'],
  ['semaphore', 'Semaphore'],
  ['semaphore', 'SemaphoreOptions'],
  ['read-write-lock', 'ReadWriteLock'],
].flatMap(([file, name]) => membersOf(`src/locks/${file}.ts`, name as string))
const v2Members = membersOf('src/v2/lock-function.ts', 'LockFunction')
const filters = membersOf('src/locksmith/locksmith.ts', 'QueryFilter')
const outcome = membersOf('src/locks/held-lock.ts', 'ReleaseOutcome')
const clockMembers = methodsOf('src/testing/fake-clock.ts', 'FakeClock')

type Check = [what: string, offered: readonly string[], documented: (page: string) => string[]]

const CHECKS: Check[] = [
  ['exports of halocksmith', exportsOf('src/index.ts', main), exported('halocksmith')],
  ['exports of halocksmith/memory', exportsOf('src/memory.ts', memory), exported('halocksmith/memory')],
  ['exports of halocksmith/store', exportsOf('src/store/index.ts', store), exported('halocksmith/store')],
  ['exports of halocksmith/testing', exportsOf('src/testing/index.ts', testing), exported('halocksmith/testing')],
  ['exports of halocksmith/dashboard', exportsOf('src/dashboard/index.ts', dashboard), exported('halocksmith/dashboard')],
  ['exports of halocksmith/fence', exportsOf('src/fence/index.ts', fence), exported('halocksmith/fence')],
  ['exports of halocksmith/nestjs', exportsOf('src/nestjs/index.ts', nestjs), exported('halocksmith/nestjs')],
  ['exports of halocksmith/opentelemetry', exportsOf('src/opentelemetry/index.ts', opentelemetry), exported('halocksmith/opentelemetry')],
  ['exports of halocksmith/clients', exportsOf('src/store/redis/clients/index.ts', clients), exported('halocksmith/clients')],
  ['options of createLocksmith', [...LOCKSMITH_OPTIONS], firstCells('createLocksmith', 'option')],
  [
    'options of an acquire, with defaults',
    defaults,
    (page) => rowsOf(page, 'Acquire options', 'option').map(([option, , orElse]) => `${namesIn(option)}: ${orElse}`),
  ],
  ['options of close', membersOf('src/locksmith/locksmith.ts', 'CloseOptions'), firstCells('close', 'option')],
  ['options of the v2 API', membersOf('src/v2/options.ts', 'HalocksmithOptions'), firstCells('v2 API', 'option')],
  [
    'options of a MemoryStore',
    membersOf('src/store/memory/memory-store.ts', 'MemoryStoreOptions'),
    firstCells('Stores and tests', 'option'),
  ],
  ['filters of query', filters, mentioned('query', filters)],
  ['methods of a locksmith', membersOf('src/locksmith/locksmith.ts', 'Locksmith'), firstCells('Locksmith', 'method')],
  ['members of a held lock', membersOf('src/locks/held-lock.ts', 'HeldLock'), firstCells('Held lock', 'member')],
  ['outcome of a release', outcome, mentioned('Held lock', outcome)],
  ['members and options of recipes', recipeMembers, mentioned(RECIPES, recipeMembers)],
  ['fields of query', membersOf('src/locks/lock-info.ts', 'LockInfo'), firstCells('query', 'field')],
  ['members of a lock function', v2Members, mentioned('v2 API', v2Members)],
  ['methods of a TestStore', methodsOf('src/testing/test-store.ts', 'TestStore'), firstCells('Stores and tests', 'method')],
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
    (page) => rowsOf(page, 'Events', 'channel').map(([channel, fields]) => `${namesIn(channel)}: ${namesIn(fields).join(', ')}`),
  ],
  ['warning codes', warnings, firstCells('Warnings', 'code')],
]

/** The reference of the v2 API is for those who upgrade. */
const page = read('docs/api.md') + read('docs/upgrading.md')
const sorted = (names: readonly string[]): string[] => [...new Set(names)].sort()

test.each(CHECKS)('the pages have the %s', (_, offered, documented) => {
  expect(sorted(documented(page))).toEqual(sorted(offered))
  expect(offered).not.toEqual([])
})

test('the catalogue has every error code that the sources mention', () => {
  const inSources = new Set(sources.flatMap((file) => read(file).match(ERROR_CODE) ?? []))
  expect([...inSources].sort()).toEqual([...ERROR_CODES].sort())
})

describe('this test notices a wrong name among the', () => {
  test.each(CHECKS)('%s', (_, offered, documented) => {
    const name = (offered.at(-1) as string).replace(/: .*/, '')
    const changed = page.replace(new RegExp(`(?<![\\w:])${name}\\b`, 'g'), 'LOCK_GONE')
    expect(sorted(documented(changed))).not.toEqual(sorted(offered))
  })
})
