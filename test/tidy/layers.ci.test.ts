import { describe, expect, test } from 'vitest'
import { listFiles, parseImports, read } from './project-files.js'

/**
 * The layers of src/, from top to bottom. A part (a directory or a file) may import from itself and from lower layers, but not from higher
 * layers or from other parts of its own layer.
 */
const LAYERS: readonly (readonly string[])[] = [
  // The CLI, built on everything else.
  ['cli/'],
  // The package's exports.
  ['index.ts', 'entry-points/', 'memory.ts'],
  ['api.ts'],
  // The halocksmith 2 API, implemented on a locksmith.
  ['v2/'],
  // The facade that applications create. It wires the lower layers together.
  ['locksmith/'],
  // Lock definitions, waiting, lease renewal and options.
  ['locks/'],
  ['acquire/'],
  ['lease/'],
  ['options/'],
  // Selects the store from the options.
  ['store/factory.ts'],
  // The list of all stores, and the type of their options.
  ['store/all-stores.ts', 'store/store-options.ts'],
  // Redis: store and client selection, topology discovery and primary tracking.
  ['store/redis/provider.ts'],
  ['store/redis/open.ts'],
  ['store/redis/topology/'],
  ['store/redis/quorum/'],
  ['store/redis/'],
  ['store/redis/options/'],
  ['store/redis/clients/'],
  ['store/sqlite/', 'store/postgres/', 'store/mysql/', 'store/mongodb/', 'store/memory/', 'store/index.ts'],
  ['store/engine/records/'],
  ['store/engine/optimistic/'],
  ['store/engine/documents/'],
  ['store/engine/rules/'],
  // The store interface and shared store code.
  ['store/'],
  // Available to all layers.
  ['labels.ts'],
  ['limiter-contract.ts'],
  ['checks.ts'],
  ['warnings.ts'],
  ['events.ts'],
  ['errors.ts'],
  // `lockfile/` stands alone, and imports nothing.
  ['util/', 'version.ts', 'lockfile/'],
  ['version.generated.ts'],
]

/** The outer ring: integrations that use only the public API, like any application. */
const OUTER_RING = ['dashboard/', 'fence/', 'nestjs/', 'opentelemetry/', 'rate-limit/', 'testing/']
/** The only import of the outer ring: the CLI serves the dashboard. */
const CLI_EXCEPTIONS = ['dashboard/index.ts']
const PUBLIC_API = ['index.ts', 'api.ts', 'memory.ts', 'store/index.ts', 'store/redis/clients/index.ts']
/** Internals that the outer ring may also import: timers, yielding, validation and labels (for consistent messages), the version, the checks of custom stores, the Redis adapters and the checks of their replies. */
const SHARED_INTERNALS = [
  'util/time/native-timers.ts',
  'util/time/clock.ts',
  'util/time/lease-timing.ts',
  'util/async/timeout.ts',
  'util/async/abort.ts',
  'util/async/coalesce.ts',
  'util/async/context.ts',
  'util/process/keep-alive.ts',
  'util/async/yielding.ts',
  'labels.ts',
  'checks.ts',
  'events.ts',
  'limiter-contract.ts',
  'locks/limiter-summary.ts',
  'locks/release-shown.ts',
  'locks/run-summary.ts',
  'locks/wait-reason.ts',
  'version.generated.ts',
  'store/capabilities.ts',
  'store/renamed-members.ts',
  'store/redis/clients/detect.ts',
  'store/redis/clients/shared/call-id.ts',
  'store/redis/clients/shared/library-errors.ts',
]

/** The core gets its stores from an entry point. */
const CORE = ['acquire/', 'lease/', 'locks/', 'locksmith/', 'options/']

/** Returns the directory of the store that a file belongs to. */
function getStore(path: string): string | undefined {
  const [, store] = /^store\/(\w+)\//.exec(path) ?? []
  return store === 'engine' ? undefined : store
}

/** Files that only one directory may import. */
const PRIVATE: Record<string, string> = {
  'store/redis/scripts.generated.ts': 'store/redis/',
}

/** The directory that may import each package. Node's built-in modules are allowed everywhere. */
const PACKAGES: Record<string, string> = {
  '@nestjs/common': 'nestjs/',
  '@nestjs/core': 'nestjs/',
  '@opentelemetry/api': 'opentelemetry/',
}

/** Maps each file in src to its imports: paths in src, or package names. */
type Imports = Record<string, string[]>

/** Returns the part that a file belongs to. The longest match wins, so a listed file takes precedence over its directory. */
function getPart(path: string): string | undefined {
  const matches = [...LAYERS.flat(), ...OUTER_RING].filter((part) => (part.endsWith('/') ? path.startsWith(part) : path === part))
  return matches.sort((a, b) => b.length - a.length)[0]
}

const getRank = (part: string): number => LAYERS.findIndex((parts) => parts.includes(part))

/** Returns why the import is forbidden, or undefined if it is allowed. */
function checkImport(from: string, to: string, files: readonly string[]): string | undefined {
  if (to.startsWith('node:')) return undefined
  if (!files.includes(to)) {
    if (to.endsWith('.ts')) return 'there is no such file'
    const allowed = PACKAGES[to]
    return allowed && from.startsWith(allowed) ? undefined : `the package may be imported in: ${allowed ?? 'nothing'}`
  }
  const allowedDir = PRIVATE[to]
  if (allowedDir && !from.startsWith(allowedDir)) return `only ${allowedDir} may import this file`
  const [fromPart, toPart] = [getPart(from), getPart(to)]
  if (!fromPart || !toPart) return 'the file is in no layer: add it to LAYERS'
  if (fromPart === toPart) return undefined
  if (CORE.includes(fromPart) && /^store\/.*\//.test(to)) return 'the core must not import a store'
  if (getStore(from) && getStore(to) && getStore(from) !== getStore(to)) return 'a store must not import another store'
  if (OUTER_RING.includes(fromPart))
    return PUBLIC_API.includes(to) || SHARED_INTERNALS.includes(to) ? undefined : 'the outer ring may import only the public API'
  if (fromPart === 'cli/' && CLI_EXCEPTIONS.includes(to)) return undefined
  if (OUTER_RING.includes(toPart)) return 'the outer ring must not be imported'
  return getRank(fromPart) < getRank(toPart) ? undefined : 'only lower layers may be imported'
}

function findViolations(imports: Imports): string[] {
  const files = Object.keys(imports)
  return Object.entries(imports).flatMap(([from, targets]) =>
    targets.flatMap((to) => {
      const reason = checkImport(from, to, files)
      return reason ? [`${from} -> ${to}: ${reason}`] : []
    }),
  )
}

/** Returns the files of one import cycle, or undefined. */
function findCycle(imports: Imports): string[] | undefined {
  const visited = new Set<string>()
  const walk = (file: string, stack: readonly string[]): string[] | undefined => {
    if (stack.includes(file)) return [...stack.slice(stack.indexOf(file)), file]
    if (visited.has(file)) return undefined
    for (const next of imports[file] ?? []) {
      const cycle = walk(next, [...stack, file])
      if (cycle) return cycle
    }
    visited.add(file)
    return undefined
  }
  for (const file of Object.keys(imports)) {
    const cycle = walk(file, [])
    if (cycle) return cycle
  }
  return undefined
}

const relativeToSrc = (path: string): string => path.replace(/^src\//, '')
/** Generated files contain only strings, which may look like imports. */
const readCode = (file: string): string => (file.endsWith('.generated.ts') ? '' : read(file))
const actual: Imports = Object.fromEntries(
  listFiles('src', '.ts').map((file) => [relativeToSrc(file), parseImports(file, readCode(file)).map(relativeToSrc)]),
)

/** Like `actual`, without the imports of types, which add no code to a bundle. */
const runtimeImports: Imports = Object.fromEntries(
  listFiles('src', '.ts').map((file) => {
    const code = readCode(file).replace(/^(import|export) type \{[^}]*\} from .*$/gm, '')
    return [relativeToSrc(file), parseImports(file, code).map(relativeToSrc)]
  }),
)

/** Returns the stores whose code these files import, directly or indirectly. */
function findIncludedStores(roots: readonly string[]): string[] {
  const files = new Set(roots)
  for (const file of files) for (const target of runtimeImports[file] ?? []) files.add(target)
  return [...new Set([...files].flatMap((file) => getStore(file) ?? []))].sort()
}

const STORES = ['mongodb', 'mysql', 'postgres', 'redis', 'sqlite']

test.each([...CORE, 'api.ts', 'dashboard/', 'opentelemetry/', 'rate-limit/', 'fence/guard.ts'])('%s includes no store', (part) => {
  // The worker script of `renewInThread` is a program of its own.
  const files = Object.keys(actual).filter((file) => file.startsWith(part) && file !== 'lease/halocksmith-thread.ts')
  expect(files).not.toEqual([])
  expect(findIncludedStores(files)).toEqual([])
})

test.each(STORES)('the entry point of %s includes only that store', (store) => {
  expect(findIncludedStores([`entry-points/${store}.ts`])).toEqual([store])
})

test('the main entry point includes all stores', () => {
  expect(findIncludedStores(['index.ts'])).toEqual(STORES)
})

test('files import only from lower layers', () => {
  expect(findViolations(actual)).toEqual([])
})

test.each(['acquire/', 'lease/', 'options/roles.ts'])('%s imports nothing of the rate limiter', (part) => {
  const targets = Object.entries(actual).flatMap(([file, imports]) => (file.startsWith(part) ? [file, ...imports] : []))
  expect(targets).not.toEqual([])
  expect(targets.filter((target) => /limiter|rate-limit/.test(target))).toEqual([])
})

test('the core sends renewals in one place for each thread', () => {
  const files = Object.keys(actual).filter((file) => CORE.includes(getPart(file) as string))
  expect(files.filter((file) => /\bstore\.renew\(/.test(read(`src/${file}`))).sort()).toEqual([
    'lease/renewal-worker.ts',
    'lease/renewal.ts',
  ])
})

test('the code of the core names no store', () => {
  const files = Object.keys(actual).filter((file) => CORE.includes(getPart(file) as string))
  const withoutComments = (file: string) => read(`src/${file}`).replace(/\/\*.*?\*\/|^\s*\/\/[^\n]*/gms, '')
  expect(files.filter((file) => /redis|postgres|sqlite|mysql|mongo/i.test(withoutComments(file)))).toEqual([])
})

// The build assigns the exports of a chunk once (scripts/bundle.mjs), so other chunks would not see a later value.
test('no module exports a variable that can be reassigned', () => {
  expect(listFiles('src', '.ts').filter((file) => /^export (let|var) /m.test(readCode(file)))).toEqual([])
})

test('there are no import cycles', () => {
  expect(findCycle(actual)).toBeUndefined()
})

test('every file is in a layer', () => {
  expect(Object.keys(actual).filter((file) => !getPart(file))).toEqual([])
})

describe('the check detects', () => {
  const baseImports: Imports = {
    'index.ts': [],
    'locksmith/locksmith.ts': [],
    'store/store.ts': [],
    'store/redis/redis-store.ts': [],
    'store/redis/scripts.generated.ts': [],
    'store/redis/clients/index.ts': [],
    'store/sqlite/url.ts': [],
    'locks/mutex.ts': [],
    'testing/index.ts': [],
    'dashboard/index.ts': [],
    'dashboard/query-cache.ts': [],
    'cli/main.ts': [],
    'nestjs/index.ts': [],
    'errors.ts': [],
    'util/time/clock.ts': [],
    'new.ts': [],
  }

  test.each([
    ['store/redis/redis-store.ts', 'locksmith/locksmith.ts'],
    ['errors.ts', 'store/redis/redis-store.ts'],
    ['errors.ts', 'store/store.ts'],
    ['locks/mutex.ts', 'store/sqlite/url.ts'],
    ['store/redis/redis-store.ts', 'store/sqlite/url.ts'],
    ['locksmith/locksmith.ts', 'store/redis/scripts.generated.ts'],
    ['testing/index.ts', 'locksmith/locksmith.ts'],
    ['testing/index.ts', 'util/lazy.ts'],
    ['index.ts', 'testing/index.ts'],
    ['testing/index.ts', 'nestjs/index.ts'],
    ['cli/main.ts', 'dashboard/query-cache.ts'],
    ['cli/main.ts', 'nestjs/index.ts'],
    ['locks/mutex.ts', 'new.ts'],
    ['locksmith/locksmith.ts', '@redis/client'],
    ['index.ts', '@nestjs/common'],
    ['nestjs/index.ts', '@opentelemetry/api'],
    ['store/redis/clients/index.ts', 'left-pad'],
    ['store/redis/clients/index.ts', 'store/redis/clients/missing.ts'],
  ])('%s -> %s', (from, to) => {
    expect(findViolations({ ...baseImports, [from]: [to] })).toHaveLength(1)
  })

  test('a cycle', () => {
    expect(findCycle({ a: ['b'], b: ['c', 'd'], c: [], d: ['b'] })).toEqual(['b', 'd', 'b'])
  })

  test('every import form, except in comments', () => {
    const text = `
      import { a } from './a.js'
      import type { B } from '../b.js'
      import './c.js'
      export * from './d.js'
      export type {
        E,
      } from './e.js'
      type F = import('./f.js').F
      const g = await import("@redis/client")
      const h = require('node:fs')
      /** import x from './x.js' */
      // import y from './y.js'`
    const expected = ['p/a.ts', 'b.ts', 'p/c.ts', 'p/d.ts', 'p/e.ts', 'p/f.ts', '@redis/client', 'node:fs']
    expect(parseImports('p/q.ts', text)).toEqual(expected)
  })
})
