import { execFileSync } from 'node:child_process'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

/** A program pays for what it uses: the rest is loaded when it is first called. */

const root = dirname(fileURLToPath(new URL('..', import.meta.url)))

/** What a locksmith loads that has a server, and has locked nothing. */
const OF_SERVERS = ['/clients/own/', '/options/addresses/', '/topology/']
/** What every locksmith loads. */
const OF_LOCKSMITHS = ['/acquire/', '/lease/', '/locks/', '/options/', '/store/', 'choose.js', 'claims.js']
/** What it is for each program to ask for. */
const LATER = [
  ...['@redis/client', '/dashboard/', '/fence/', '/nestjs/', '/opentelemetry/', '@opentelemetry', '/cli/', '/testing/'],
  ...[
    '/clients/glide/',
    '/clients/ioredis/',
    '/clients/legacy/',
    'cluster.js',
    'sentinel.js',
    '/redis/quorum/',
    'promoter.js',
    'setnx-store.js',
  ],
  ...['once.js', 'lead.js', 'reentrant.js', 'web-locks.js', 'semaphore.js', 'read-write-lock.js'],
]
/** Of Node's own modules those that take it long. */
const OF_NODE = ['NativeModule crypto', 'NativeModule http', 'NativeModule net', 'NativeModule tls']

/** The modules that are loaded when a program has done `work`, also those that are in one file with others. */
function loadedAfter(work: string, env: NodeJS.ProcessEnv = {}): string[] {
  const program = `(async () => { const main = require('halocksmith'); ${work}
    const joined = Object.values(require.cache).flatMap(({ exports }) => [...(exports?.loaded?.keys?.() ?? [])])
    console.log(JSON.stringify([...Object.keys(require.cache), ...joined.map((name) => '/' + name + '.js'), ...process.moduleLoadList])) })()`
  const { JEST_WORKER_ID: _, ...usual } = process.env
  return JSON.parse(execFileSync(process.execPath, ['-e', program], { cwd: root, encoding: 'utf8', env: { ...usual, ...env } })) as string[]
}
const foundIn = (files: readonly string[], parts: readonly string[]): string[] =>
  parts.filter((part) => files.some((file) => file.replace(root, '').includes(part)))

test('importing the package loads next to nothing', () => {
  const files = loadedAfter('')
  expect(foundIn(files, [...LATER, ...OF_LOCKSMITHS, ...OF_SERVERS, ...OF_NODE])).toEqual([])
  expect(files.filter((file) => file.startsWith(root)).length).toBeLessThan(10)
})

test('making a locksmith loads what fits its server', () => {
  const files = loadedAfter('main.createLocksmith()')
  expect(foundIn(files, LATER)).toEqual([])
  expect(foundIn(files, OF_SERVERS)).toEqual(OF_SERVERS)
})

test('using one in memory loads nothing for servers', () => {
  const work = `const { MemoryStore } = require('halocksmith/memory')
    const locksmith = main.createLocksmith({ store: new MemoryStore() }); await locksmith.using('a', () => 1)`
  expect(foundIn(loadedAfter(work), [...LATER, '/clients/', '/topology/'])).toEqual([])
  expect(foundIn(loadedAfter(`${work}; await locksmith.once('a', () => 1); locksmith.locks`), LATER)).toEqual([
    'once.js',
    'web-locks.js',
    'read-write-lock.js',
  ])
})

test('a caller’s client loads its own adapter', () => {
  const work = `main.createLocksmith({ client: { customCommand() {} } })`
  expect(foundIn(loadedAfter(`try { ${work} } catch {}`), LATER)).toEqual(['/clients/glide/'])
})

test('in Jest all is loaded at once, for it may forget modules in between', () => {
  expect(foundIn(loadedAfter('', { JEST_WORKER_ID: '1' }), OF_LOCKSMITHS)).toEqual(OF_LOCKSMITHS)
})
