/** Runs an application on the entry point of one store, in each way that the manual names. */

import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inject, test } from 'vitest'
import { getRuntimeCommand } from './command.js'
import type { Runtime } from './install-runtimes.js'
import { createProject } from './project.js'
import { run, runNode } from './run.js'
import { findForeignModules, type STORES } from './source-modules.js'

type Store = (typeof STORES)[number]

interface Driver {
  readonly name: string
  readonly imports: string
  /** An expression that creates the client for `url`. */
  readonly create: string
  /** Statements that commit a transaction in which `guard()` has checked `lock`. */
  readonly transact: string
  readonly close: string
}

const transactInSql = (connect: string) => `const connection = await client.${connect}()
  await connection.query('BEGIN')
  await guard(lock, connection)
  await connection.query('COMMIT')
  connection.release()`

const DRIVERS: Partial<Record<Store, Driver>> = {
  postgres: {
    name: 'pg',
    imports: "import pg from 'pg'",
    create: 'new pg.Pool({ connectionString: url })',
    transact: transactInSql('connect'),
    close: 'await client.end()',
  },
  mysql: {
    name: 'mysql2',
    imports: "import mysql from 'mysql2/promise'",
    create: 'mysql.createPool(url)',
    transact: transactInSql('getConnection'),
    close: 'await client.end()',
  },
  mongodb: {
    name: 'mongodb',
    imports: "import { MongoClient } from 'mongodb'",
    create: 'new MongoClient(url)',
    transact: 'await client.withSession((session) => session.withTransaction(() => guard(lock, session)))',
    close: 'await client.close()',
  },
}

/** Defines `main()`, which uses a locksmith together with the exports of other entry points. */
function createApplication(store: Store, url: string, name: string): string {
  const driver = DRIVERS[store]
  return `import assert from 'node:assert/strict'
import { LockOptionError, LockTimeoutError } from 'halocksmith'
import { guard } from 'halocksmith/fence'
import { createRateLimiter } from 'halocksmith/rate-limit'
import { createLocksmith, LockError } from 'halocksmith/${store}'
${driver?.imports ?? ''}

async function main() {
  const [url, name] = ${JSON.stringify([url, name])}
  assert.throws(() => createLocksmith({ url: '${store === 'sqlite' ? 'postgres://127.0.0.1/app' : 'file:locks'}' }), LockOptionError)
  ${driver ? `const client = ${driver.create}` : ''}
  const [first, second] = [1, 2].map(() => createLocksmith(${driver ? '{ client }' : '{ url }'}))

  const lock = await first.acquire(name)
  assert.equal(await second.tryAcquire(name), null)
  await assert.rejects(second.acquire(name, { waitMs: 0 }), (error) => error instanceof LockTimeoutError && error instanceof LockError)
  ${driver?.transact ?? 'await assert.rejects(async () => guard(lock, {}), LockOptionError)'}
  const [token] = await Promise.all([second.using(name, ({ fencingToken }) => fencingToken), lock.release()])
  assert.ok(token > lock.fencingToken)

  const limits = { windowMs: 600_000, maxCalls: 1 }
  await createRateLimiter(first, name, limits).using(() => {})
  assert.equal((await createRateLimiter(second, name, limits).tryUsing(() => {})).ran, false)
  await Promise.all([first.close(), second.close()])
  ${driver?.close ?? ''}
}
`
}

const PRINT_DONE = "main().then(() => console.log('done'))\n"
const toCommonJs = (code: string): string => code.replace(/^import (.*) from (.*)$/gm, 'const $1 = require($2)')

interface Application {
  readonly store: Store
  readonly project: string
  readonly code: string
}

/** Resolves to the application's output. */
type Way = (application: Application) => Promise<string>

function runFile(project: string, runtime: Runtime, file: string, code: string): Promise<string> {
  writeFileSync(join(project, file), code)
  return run(project, ...getRuntimeCommand(runtime, true), file)
}

const importOn =
  (runtime: Runtime): Way =>
  ({ project, code }) =>
    runFile(project, runtime, 'main.mjs', code + PRINT_DONE)

/** The bundle must contain no other store, and runs without node_modules. */
const bundleWith =
  (tool: string, format: 'cjs' | 'esm'): Way =>
  async ({ store, project, code }) => {
    const dir = mkdtempSync(`${inject('app')}-bundle-`)
    const file = join(dir, format === 'esm' ? 'main.mjs' : 'main.cjs')
    writeFileSync(join(project, `${store}.mjs`), code + PRINT_DONE)
    await runNode(project, join(inject('appWithTools'), '../bundle.mjs'), tool, format, `${store}.mjs`, file)
    const foreign = findForeignModules(readFileSync(file, 'utf8'), [`store/${store}`, 'fence', 'rate-limit'])
    // A driver may declare a name that is also a marker, but a chunk in the wrong place brings in its store's provider too.
    const providers = foreign.filter((module) => DRIVERS[store] === undefined || module.endsWith('/provider.ts'))
    if (providers.length > 0) throw new Error(`The bundle contains ${providers.join(', ')}`)
    return run(dir, ...getRuntimeCommand('Node.js 24', true), file)
  }

const FAST_WAYS: Record<string, Way> = {
  'with import': importOn('Node.js 24'),
  'with require': ({ project, code }) => runFile(project, 'Node.js 24', 'main.cjs', toCommonJs(code) + PRINT_DONE),
  'bundled by esbuild as CommonJS': bundleWith('esbuild', 'cjs'),
}

const SLOW_WAYS: Record<string, Way> = {
  'on Node.js 26': importOn('Node.js 26'),
  'on Bun': importOn('Bun'),
  'on Deno': importOn('Deno'),
  'bundled by esbuild as an ES module': bundleWith('esbuild', 'esm'),
  'bundled by Vite': bundleWith('vite', 'esm'),
  'bundled by webpack': bundleWith('webpack', 'cjs'),
  'in Jest': ({ store, project, code }) => {
    const test = "test('locks', () => main().then(() => process.stdout.write('done\\n')), 60_000)"
    writeFileSync(join(project, 'main.test.js'), toCommonJs(code) + test)
    const jest = join(inject('appWithTools'), '../node_modules/jest/bin/jest.js')
    // MongoDB's driver calls `import()`, and cannot connect in Jest without this flag.
    const flags = store === 'mongodb' ? ['--experimental-vm-modules'] : []
    // A failed test leaves its client open.
    return run(project, ...getRuntimeCommand('Node.js 24', true), ...flags, jest, '--forceExit', 'main')
  },
}

/** Declares the tests of a store's entry point that belong to the tiers. */
export function testEntryPoint(store: Store, getUrl: () => string, tiers: readonly ('fast' | 'slow')[]): void {
  const createStoreProject = () => createProject(inject('app'), DRIVERS[store] ? [DRIVERS[store].name] : [])
  const ways = tiers.flatMap((tier) => Object.entries(tier === 'fast' ? FAST_WAYS : SLOW_WAYS))

  test.concurrent.for(ways)('locks %s', async ([name, way], { expect }) => {
    expect(await way({ store, project: await createStoreProject(), code: createApplication(store, getUrl(), name) })).toBe('done\n')
  })

  if (!tiers.includes('slow')) return
  // The thread must start within the lease. With MongoDB's driver, that takes seconds on a busy machine.
  test('shares a lock with the main entry point, and renews it in a thread while the event loop is blocked', async ({ expect }) => {
    const code = `import * as main from 'halocksmith'
      import { createLocksmith } from 'halocksmith/${store}'
      const url = ${JSON.stringify(getUrl())}
      const [holder, other] = [createLocksmith({ url, ttlMs: 8_000, renewInThread: true }), main.createLocksmith({ url })]
      const lock = await holder.acquire('busy')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12_000)
      console.log(lock.state, await other.tryAcquire('busy'))
      await Promise.all([holder.close(), other.close()])`
    expect(await runFile(await createStoreProject(), 'Node.js 24', 'main.mjs', code)).toBe('held null\n')
  })
}
