import { execFileSync } from 'node:child_process'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

/** Checks that modules are loaded lazily, so that an application pays only for the features it uses. */

const root = dirname(fileURLToPath(new URL('..', import.meta.url)))

/** Modules that a locksmith with a Redis URL loads before its first lock. */
const REDIS_MODULES = ['/clients/builtin/', '/options/addresses/', '/topology/']
/** Modules that every locksmith loads. */
const CORE_MODULES = ['/acquire/', '/lease/', '/locks/', '/options/', '/store/', 'store/factory.ts', 'lock-manager.ts']
/** Modules that only some applications need. */
const LAZY_MODULES = [
  ...['@redis/client', '/dashboard/', '/fence/', '/nestjs/', '/opentelemetry/', '/rate-limit/', '@opentelemetry', '/cli/', '/testing/'],
  ...['/clients/glide/', '/clients/ioredis/', '/clients/legacy/', 'cluster.ts', 'sentinel.ts', '/redis/quorum/'],
  ...['promoter.ts', 'sqlite-backend.ts', 'postgres-backend.ts', 'lease/renewal-worker-client.ts'],
  'path-names.ts',
]
/** Node's modules that are slow to load. */
const SLOW_BUILTINS = ['NativeModule crypto', 'NativeModule http', 'NativeModule net', 'NativeModule tls']

/** Runs `code` in a new process. Returns the loaded files, the sources named in their bundler comments, and the loaded Node modules. */
function loadedAfter(code: string, env: NodeJS.ProcessEnv = {}): string[] {
  const program = `(async () => { const main = require('halocksmith'); ${code}
    const files = Object.keys(require.cache)
    const sources = files.flatMap((file) => require('node:fs').readFileSync(file, 'utf8').match(/(?<=^\\/\\/ )src\\/.*\\.ts$/gm) ?? [])
    console.log(JSON.stringify([...files, ...sources, ...process.moduleLoadList])) })()`
  const { JEST_WORKER_ID: _, ...baseEnv } = process.env
  return JSON.parse(
    execFileSync(process.execPath, ['-e', program], { cwd: root, encoding: 'utf8', env: { ...baseEnv, ...env } }),
  ) as string[]
}
const findLoaded = (files: readonly string[], parts: readonly string[]): string[] =>
  parts.filter((part) => files.some((file) => file.replace(root, '').includes(part)))

test('importing the package loads only a few files', () => {
  const files = loadedAfter('')
  expect(findLoaded(files, [...LAZY_MODULES, ...CORE_MODULES, ...REDIS_MODULES, ...SLOW_BUILTINS])).toEqual([])
  expect(files.filter((file) => file.startsWith(root)).length).toBeLessThan(5)
})

test('creating a locksmith loads only the modules for its store', () => {
  const files = loadedAfter(`main.createLocksmith({ url: 'redis://127.0.0.1' })`)
  expect(findLoaded(files, LAZY_MODULES)).toEqual([])
  expect(findLoaded(files, REDIS_MODULES)).toEqual(REDIS_MODULES)
})

test.each([
  ['file:unused', 'sqlite-backend.ts'],
  ['postgres://127.0.0.1/unused', 'postgres-backend.ts'],
])('a locksmith for %s loads no other store', (url, engine) => {
  expect(findLoaded(loadedAfter(`main.createLocksmith({ url: '${url}' })`), [...LAZY_MODULES, '/clients/', '/topology/'])).toEqual([engine])
})

test('the memory store loads no server modules', () => {
  const code = `const { MemoryStore } = require('halocksmith/memory')
    const locksmith = main.createLocksmith({ store: new MemoryStore() }); await locksmith.using('a', () => 1)`
  expect(findLoaded(loadedAfter(code), [...LAZY_MODULES, '/clients/', '/topology/'])).toEqual([])
})

test('an external client loads only its adapter', () => {
  const code = `main.createLocksmith({ client: { customCommand() {} } })`
  expect(findLoaded(loadedAfter(`try { ${code} } catch {}`), LAZY_MODULES)).toEqual(['/clients/glide/'])
})

test('loads everything eagerly under Jest, which may reset modules later', () => {
  const expected = [...CORE_MODULES, ...REDIS_MODULES, 'sqlite-backend.ts', 'postgres-backend.ts', '/clients/ioredis/']
  expect(findLoaded(loadedAfter('', { JEST_WORKER_ID: '1' }), expected)).toEqual(expected)
})
