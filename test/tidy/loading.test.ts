import { execFileSync } from 'node:child_process'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

/** A program pays for what it uses: the rest is loaded when it is first called. */

const root = dirname(fileURLToPath(new URL('..', import.meta.url)))

/** What a locksmith with a Redis URL loads before its first lock. */
const OF_SERVERS = ['/clients/own/', '/options/addresses/', '/topology/']
/** What every locksmith loads. */
const OF_LOCKSMITHS = ['/acquire/', '/lease/', '/locks/', '/options/', '/store/', 'choose.ts', 'claims.ts']
/** What only some programs need. */
const LATER = [
  ...['@redis/client', '/dashboard/', '/fence/', '/nestjs/', '/opentelemetry/', '@opentelemetry', '/cli/', '/testing/'],
  ...['/clients/glide/', '/clients/ioredis/', '/clients/legacy/', 'cluster.ts', 'sentinel.ts', '/redis/quorum/'],
  ...['promoter.ts', 'setnx-store.ts', 'file-engine.ts', 'postgres-engine.ts', 'lease/thread.ts'],
  ...['once.ts', 'lead.ts', 'reentrant.ts', 'web-locks.ts'],
]
/** Node's modules that are slow to load. */
const OF_NODE = ['NativeModule crypto', 'NativeModule http', 'NativeModule net', 'NativeModule tls']

/** What is loaded after a program has done `work`: files, the sources that the bundler's comments in them name, and Node's modules. */
function loadedAfter(work: string, env: NodeJS.ProcessEnv = {}): string[] {
  const program = `(async () => { const main = require('halocksmith'); ${work}
    const files = Object.keys(require.cache)
    const sources = files.flatMap((file) => require('node:fs').readFileSync(file, 'utf8').match(/(?<=^\\/\\/ )src\\/.*\\.ts$/gm) ?? [])
    console.log(JSON.stringify([...files, ...sources, ...process.moduleLoadList])) })()`
  const { JEST_WORKER_ID: _, ...usual } = process.env
  return JSON.parse(execFileSync(process.execPath, ['-e', program], { cwd: root, encoding: 'utf8', env: { ...usual, ...env } })) as string[]
}
const foundIn = (files: readonly string[], parts: readonly string[]): string[] =>
  parts.filter((part) => files.some((file) => file.replace(root, '').includes(part)))

test('importing the package loads next to nothing', () => {
  const files = loadedAfter('')
  expect(foundIn(files, [...LATER, ...OF_LOCKSMITHS, ...OF_SERVERS, ...OF_NODE])).toEqual([])
  expect(files.filter((file) => file.startsWith(root)).length).toBeLessThan(5)
})

test('making a locksmith loads what fits its server', () => {
  const files = loadedAfter('main.createLocksmith()')
  expect(foundIn(files, LATER)).toEqual([])
  expect(foundIn(files, OF_SERVERS)).toEqual(OF_SERVERS)
})

test.each([
  ['file:unused', 'file-engine.ts'],
  ['postgres://127.0.0.1/unused', 'postgres-engine.ts'],
])('a locksmith for %s loads no other store', (url, engine) => {
  expect(foundIn(loadedAfter(`main.createLocksmith({ url: '${url}' })`), [...LATER, '/clients/', '/topology/'])).toEqual([engine])
})

test('using one in memory loads nothing for servers', () => {
  const work = `const { MemoryStore } = require('halocksmith/memory')
    const locksmith = main.createLocksmith({ store: new MemoryStore() }); await locksmith.using('a', () => 1)`
  expect(foundIn(loadedAfter(work), [...LATER, '/clients/', '/topology/'])).toEqual([])
  expect(foundIn(loadedAfter(`${work}; await locksmith.once('a', () => 1); locksmith.locks`), LATER)).toEqual(['once.ts', 'web-locks.ts'])
})

test('a caller’s client loads its own adapter', () => {
  const work = `main.createLocksmith({ client: { customCommand() {} } })`
  expect(foundIn(loadedAfter(`try { ${work} } catch {}`), LATER)).toEqual(['/clients/glide/'])
})

test('in Jest all is loaded at once, because it may reset modules later', () => {
  const expected = [...OF_LOCKSMITHS, ...OF_SERVERS, 'file-engine.ts', 'postgres-engine.ts', '/clients/ioredis/']
  expect(foundIn(loadedAfter('', { JEST_WORKER_ID: '1' }), expected)).toEqual(expected)
})
