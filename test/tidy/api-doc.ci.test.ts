import { describe, expect, test } from 'vitest'
import { ERROR_CODES } from '../../src/errors.js'
import * as fence from '../../src/fence/index.js'
import * as main from '../../src/index.js'
import * as memory from '../../src/memory.js'
import { ACQUIRE_DEFAULTS } from '../../src/options/acquire.js'
import { getLocksmithOptionNames } from '../../src/options/locksmith.js'
import * as rateLimit from '../../src/rate-limit/index.js'
import { ALL_STORES } from '../../src/store/all-stores.js'
import * as testing from '../../src/testing/index.js'
import { listFiles, read } from './project-files.js'

/** Checks that the reference pages list exactly the package's functions, members, options and defaults, errors, events and warnings. */

/** Returns the distinct matches of the pattern's first capture group. */
const captureAll = (text: string, pattern: RegExp): string[] => [
  ...new Set(Array.from(text.matchAll(pattern), ([, name]) => name as string)),
]

const sorted = (names: readonly string[]): string[] => [...new Set(names)].sort()

// The names in the code.

const sources = listFiles('src', '.ts')
const captureInSources = (pattern: RegExp, dir = 'src/'): string[] =>
  sources.filter((file) => file.startsWith(dir)).flatMap((file) => captureAll(read(file), pattern))

function getBody(file: string, name: string): string {
  const body = new RegExp(`^export (?:interface|class) ${name}\\b.*\\{\\n([\\s\\S]*?)^\\}`, 'm').exec(read(`src/${file}.ts`))?.[1]
  if (body === undefined) throw new Error(`src/${file}.ts does not declare ${name}`)
  return body
}

/** Returns the public members that an interface or class adds to its base type. */
const getMembers = (file: string, name: string): string[] =>
  captureAll(getBody(file, name), /^ {2}(?:readonly |async |get )?(?!constructor)(\w+)[?(<:]/gm)

/** Returns the fields that a declaration in src/events.ts has, including those of the interfaces that it names. */
function getEventFields(declaration: string): string[] {
  const getBase = (name: string) => RegExp(`^interface ${name}\\b([^}]*)`, 'm').exec(read('src/events.ts'))?.[1] ?? ''
  const inherited = captureAll(declaration, /\b(\w+EventFields)\b/g).flatMap((name) => getEventFields(getBase(name)))
  return [...inherited, ...captureAll(declaration, /^ +(\w+)\??:/gm)]
}

const events = getBody('events', 'LockEvents')
  .split(/^ {2}'/m)
  .slice(1)
  .map((declaration) => ({ channel: declaration.split("'", 1)[0], fields: getEventFields(declaration) }))

/** One instance of each error class. The arguments fit all constructors: a message and details, or an option, a value and a reason. */
const errors = Object.values<unknown>(main)
  .filter((value) => typeof value === 'function' && value.prototype instanceof main.LockError)
  .map((errorClass): main.LockError => Reflect.construct(errorClass as () => void, ['', { cause: undefined }, '']))

/** Codes passed to `warn`, codes from the client adapters, and the errors that `using` emits as warnings when it cannot throw them. */
const warnings = [
  ...captureInSources(/\b(?:warn|warnOnce|warning|onWarning)\(\s*'([A-Z_]+)'/g),
  ...captureInSources(/\{ code: '([A-Z_]+)'/g, 'src/store/redis/clients/'),
  ...['LOCK_LOST', 'LOCK_UNAVAILABLE'],
]

/** Formats a default value as the tables do. */
const formatDefault = (value: unknown): string => (value === undefined ? 'none' : `\`${String(value).replace(/\B(?=(\d{3})+$)/g, '_')}\``)

// The names in the pages.

type Extract = (page: string) => string[]

/** Returns the text between a heading and the next heading of any level. */
const getSection = (page: string, heading: string): string => page.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''

const getCodeSpans = (text = ''): string[] => captureAll(text, /`([^`\n]+)`/g)

/** Returns the body rows of the table under `heading` whose first column is titled `column`. */
function getRows(page: string, heading: string, column: string): string[][] {
  const blocks = getSection(page, heading).split('\n\n')
  const table = blocks.find((block) => block.startsWith(`| ${column} |`)) ?? ''
  return Array.from(table.matchAll(/^\| (.*) \|$/gm), ([, row = '']) => row.split(' | ')).slice(1)
}

/** Extracts the code spans from one cell of each row, by default the first. */
function cells(heading: string, column: string, index = 0): Extract {
  return (page) => getRows(page, heading, column).flatMap((row) => getCodeSpans(row[index]))
}

/** Extracts the members from headings such as `### lock.name` and `### lock.release()`. */
function memberHeadings(owner: string): Extract {
  return (page) => captureAll(page, new RegExp(`^### ${owner}\\.(\\w+)(?:\\(\\))?$`, 'gm'))
}

/** Extracts the members from the block of signatures under a heading. */
function signatures(heading: string): Extract {
  return (page) => captureAll(getSection(page, heading), /^(?:readonly )?([a-z]\w*)[(<:]/gm).filter((name) => `${name}()` !== heading)
}

/** Extracts the codes from the headings under `## ${title}`. */
function codeHeadings(title: string): Extract {
  return (page) => captureAll(page.split(/^## /m).find((text) => text.startsWith(`${title}\n`)) ?? '', /^### (\w+)/gm)
}

/** These are described in v2-api.md. */
const V2_EXPORTS = ['default', 'HALocksmith']

const storeOptions = cells('createLocksmith()', 'Store', 1)
const entryPoints = Object.keys(JSON.parse(read('package.json')).exports)
  .filter((path) => /^\.(\/[\w-]+)?$/.test(path))
  .map((path) => path.replace('.', 'halocksmith'))

type Check = [what: string, actual: readonly string[], documented: Extract]

const CHECKS: Record<string, Check[]> = {
  'api.md': [
    ['entry points', entryPoints, cells('Entry points', 'Import from')],
    [
      'functions and classes',
      Object.entries({ ...main, ...memory, ...testing, ...fence, ...rateLimit }).flatMap(([name, value]) =>
        typeof value === 'function' && !(value.prototype instanceof Error) && !V2_EXPORTS.includes(name) ? [value.name] : [],
      ),
      (page) => captureAll(page, /^### (?:new )?(\w+)\(\)$/gm),
    ],

    ['members of a Locksmith', getMembers('locksmith/locksmith', 'Locksmith'), memberHeadings('locksmith')],
    ['members of a HeldLock', getMembers('locks/held-lock', 'HeldLock'), memberHeadings('lock')],
    ['members of a Mutex', getMembers('locks/lock-definition', 'LockDefinition'), signatures('Mutex')],
    ['members of a Semaphore', getMembers('locks/semaphore', 'Semaphore'), signatures('Semaphore')],
    ['members of a ReadWriteLock', getMembers('locks/read-write-lock', 'ReadWriteLock'), signatures('ReadWriteLock')],
    ['members of a TestStore', getMembers('testing/test-store', 'TestStore'), signatures('new TestStore()')],
    ['members of a FakeClock', getMembers('testing/fake-clock', 'FakeClock'), signatures('new FakeClock()')],
    ['members of a Fence', getMembers('fence/fence', 'Fence'), signatures('fence()')],
    ['properties of a LockInfo', getMembers('locks/lock-info', 'LockInfo'), cells('LockInfo', 'Property')],
    ['properties of a ReleaseOutcome', getMembers('locks/held-lock', 'ReleaseOutcome'), cells('lock.release()', 'Property')],

    [
      'options of createLocksmith()',
      [...getLocksmithOptionNames(ALL_STORES)],
      (page) => [...cells('createLocksmith()', 'Option')(page), ...storeOptions(page)],
    ],
    [
      'acquire options and their defaults',
      Object.entries(ACQUIRE_DEFAULTS).map(([option, value]) => `${option}: ${formatDefault(value)}`),
      (page) => getRows(page, 'Acquire options', 'Option').map(([option, , value]) => `${getCodeSpans(option)}: ${value}`),
    ],
    ['members of a RateLimiter', getMembers('rate-limit/rate-limiter', 'RateLimiter'), signatures('RateLimiter')],
    [
      'members of a ControllableRateLimiter',
      getMembers('rate-limit/rate-limiter', 'ControllableRateLimiter'),
      signatures('ControllableRateLimiter'),
    ],
    [
      'properties of a RateLimitStatus',
      getMembers('rate-limit/rate-limiter', 'RateLimitStatus'),
      cells('ControllableRateLimiter', 'Property'),
    ],
    ['options of a rate limiter', getMembers('rate-limit/options', 'RateLimiterOptions'), cells('createRateLimiter()', 'Option')],
    ['options of its calls', getMembers('rate-limit/options', 'RateLimitCallOptions'), cells('RateLimiter', 'Option')],
    ['options of once()', getMembers('options/once', 'OnceOptions'), cells('locksmith.once()', 'Option')],
    ['options of query()', getMembers('locksmith/locksmith', 'QueryFilter'), cells('locksmith.query()', 'Option')],
    ['options of close()', getMembers('locksmith/locksmith', 'CloseOptions'), cells('locksmith.close()', 'Option')],
    ['options of a Semaphore', getMembers('locks/semaphore', 'SemaphoreOptions'), cells('Semaphore', 'Option')],
    ['options of a MemoryStore', getMembers('store/memory/memory-store', 'MemoryStoreOptions'), cells('new MemoryStore()', 'Option')],
  ],
  'errors.md': [
    [
      'error codes and their classes',
      errors.map(({ code, name }) => `${code}: ${name}`),
      (page) => Array.from(page.matchAll(/^### (\w+)\n\n`(\w+)`:/gm), ([, code, name]) => `${code}: ${name}`),
    ],
    [
      'error properties',
      errors.flatMap(Object.getOwnPropertyNames).filter((name) => name !== 'stack'),
      cells('Error properties', 'Property'),
    ],
    ['error codes', ERROR_CODES, codeHeadings('Error codes')],
    ['warning codes', warnings, codeHeadings('Warning codes')],
  ],
  'events.md': [
    [
      'channels and their fields',
      events.map(({ channel, fields }) => `${channel}: ${sorted(fields)}`),
      (page) =>
        getRows(page, 'Channels', 'Channel').map(([channel, fields]) => `${getCodeSpans(channel)}: ${sorted(getCodeSpans(fields))}`),
    ],
    ['fields', events.flatMap(({ fields }) => fields), cells('Fields', 'Field')],
  ],
  'v2-api.md': [
    [
      'functions and classes',
      [main.default.name, main.HALocksmith.name],
      (page) => captureAll(getSection(page, 'v2 API'), /(\w+)\(options\)/g),
    ],
    [
      'members of a LockFunction',
      getMembers('v2/lock-function', 'LockFunction'),
      (page) => captureAll(getSection(page, 'v2 API'), /^\| `lock\.(\w+)/gm),
    ],
    ['options of the v2 API', getMembers('v2/options', 'HalocksmithOptions'), cells('v2 API', 'Option')],
  ],
}

describe.each(Object.entries(CHECKS))('docs/%s', (file, checks) => {
  const page = read(`docs/${file}`)

  test.each(checks)('lists the %s', (_, actual, documented) => {
    expect(sorted(documented(page))).toEqual(sorted(actual))
    expect(actual).not.toEqual([])
  })

  test.each(checks)('fails the check with a wrong name in the %s', (_, actual, documented) => {
    const name = (actual.at(-1) as string).replace(/: .*/, '')
    const changed = page.replace(new RegExp(`(?<![\\w:])${name}\\b`, 'g'), 'LOCK_GONE')
    expect(sorted(documented(changed))).not.toEqual(sorted(actual))
  })
})

test('the store pages describe the options for which docs/api.md links to them', () => {
  for (const [link = '', options] of getRows(read('docs/api.md'), 'createLocksmith()', 'Store')) {
    const page = read(`docs/${/\((.*\.md)/.exec(link)?.[1]}`)
    const missing = getCodeSpans(options).filter((option) => !new RegExp(`\`${option}[\`:.]`).test(page))
    expect(missing, link).toEqual([])
  }
})

test('ERROR_CODES contains every error code used in the sources', () => {
  expect(sorted(captureInSources(/\b(LOCK_[A-Z_]+)\b/g))).toEqual(sorted(ERROR_CODES))
})
