import { cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, beforeAll, describe, expect, inject, onTestFinished, test, vi } from 'vitest'
import { findPostgres, NO_POSTGRES } from '../../scripts/postgres-server.mjs'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { read } from '../tidy/tree.js'
import { createRepository, installApp } from './install.js'
import { installRuntimes, RUNTIMES, type Runtime } from './install-runtimes.js'
import { Remote } from './remote.js'
import { npm, run } from './run.js'

// The installed package on every supported runtime. A missing runtime or server fails these tests.

const INSTALL_MS = 300_000
const WAIT_MS = 20_000
/** Monotonic clocks start at zero in each Bun and Deno process. A holder of this age has a clock well ahead of a new process's. */
const HOLDER_UPTIME_MS = 1_500
/** npm 12 installs from git only with this flag. */
const ALLOW_GIT = '--allow-git=root'
/** The permissions that docs/api.md lists. */
const DENO_FLAGS = ['--allow-net', '--allow-env', '--allow-sys']
const DENO_FILE_FLAGS = ['--allow-read', '--allow-write']

vi.setConfig({ testTimeout: 60_000, hookTimeout: INSTALL_MS })

const folder = realpathSync(mkdtempSync(join(tmpdir(), 'halocksmith-runtimes-')))
afterAll(() => rmSync(folder, { recursive: true, force: true }))
const redis = useRedis({ shared: true })
const postgres = usePostgres()

let executables: Record<Runtime, string>
let packed: Apps

beforeAll(async () => {
  const redisProgram = inject('redisProgram')
  if (redisProgram.path === null) throw new Error(redisProgram.reason)
  if (findPostgres() === undefined) throw new Error(NO_POSTGRES)
  Object.assign(process.env, { DENO_DIR: join(folder, 'deno-cache'), DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1', REDIS_URL: redis.url })
  executables = await installRuntimes(join(folder, 'runtimes'))
  const parent = join(folder, 'packed')
  mkdirSync(parent)
  // Both apps find the PostgreSQL driver in their parent directory.
  writeFileSync(join(parent, 'package.json'), '{ "private": true }')
  await npm(parent, 'install', `pg@${JSON.parse(read('package.json')).devDependencies.pg}`)
  packed = await copyApps(inject('app'), parent)
})

/** The project directory for a runtime. */
type Apps = (runtime: Runtime) => string

/** Only the copy for Node.js 20 gets the SQLite driver that the README names. The other runtimes must manage without it. */
async function copyApps(app: string, parent: string): Promise<Apps> {
  const [plain, withDriver] = [join(parent, 'plain'), join(parent, 'with-driver')]
  for (const copy of [plain, withDriver]) cpSync(app, copy, { recursive: true, verbatimSymlinks: true })
  await npm(withDriver, 'install', ALLOW_GIT, '@photostructure/sqlite@1')
  return (runtime) => (runtime === 'Node.js 20' ? withDriver : plain)
}

function commandOf(runtime: Runtime, usesFiles: boolean): [string, ...string[]] {
  const flags = { Bun: ['--no-install'], Deno: ['run', ...DENO_FLAGS, ...(usesFiles ? DENO_FILE_FLAGS : [])] }
  return [executables[runtime], ...(flags[runtime as keyof typeof flags] ?? [])]
}

function spawnRemote(runtime: Runtime, options: { url: string; renewInThread?: boolean }): Remote {
  return new Remote(packed(runtime), commandOf(runtime, options.url.startsWith('file:') || options.renewInThread === true), options)
}

function spawnForTest(runtime: Runtime, url: string): Remote {
  const remote = spawnRemote(runtime, { url })
  onTestFinished(() => remote.kill())
  return remote
}

function testPrograms(apps: () => Apps): void {
  test.each(RUNTIMES)("the README's first example runs on %s", async (runtime) => {
    const app = apps()(runtime)
    const [, example = ''] = /^```js.*\n([\s\S]*?)^```/m.exec(read('README.md')) ?? []
    writeFileSync(join(app, 'first.mjs'), example)
    expect(await run(app, ...commandOf(runtime, true), 'first.mjs')).toBe('Only one process at a time runs this.\n')
  })

  test.each(RUNTIMES)('import and require give the same exports on %s', async (runtime) => {
    expect(await run(apps()(runtime), ...commandOf(runtime, true), 'exports.mjs')).toBe('done\n')
  })
}

describe('installed from a packed file', () => testPrograms(() => packed))

describe('installed from a git URL', () => {
  let apps: Apps
  beforeAll(async () => {
    const parent = join(folder, 'git')
    await createRepository(join(parent, 'repository'))
    await installApp(join(parent, 'app'), `git+${pathToFileURL(join(parent, 'repository'))}`, ALLOW_GIT)
    apps = await copyApps(join(parent, 'app'), parent)
  })

  testPrograms(() => apps)

  test.each(['commonjs.cjs', 'module.mjs'])('%s runs', async (program) => {
    expect(await run(apps('Node.js 20'), executables['Node.js 20'], program)).toBe('done\n')
  })
})

describe.each([
  ['SQLite', () => `file:${join(folder, 'locks')}`],
  ['PostgreSQL', () => postgres.url],
  ['Redis', () => redis.url],
])('on %s', (_store, url) => {
  const holders = new Map<Runtime, Remote>()
  beforeAll(() => {
    for (const runtime of RUNTIMES) holders.set(runtime, spawnRemote(runtime, { url: url() }))
  })
  afterAll(async () => void (await Promise.all([...holders.values()].map((holder) => holder.kill()))))

  test.each(RUNTIMES.flatMap((first) => RUNTIMES.map((second) => [first, second] as const)))(
    'a holder on %s excludes a newer process on %s',
    async (first, second) => {
      const [holder, name] = [holders.get(first)!, `${first}, then ${second}`]
      await holder.call('reachUptime', HOLDER_UPTIME_MS)
      const token = await holder.call('acquire', name, { waitMs: WAIT_MS })
      const contender = spawnForTest(second, url())
      expect(await contender.call('tryAcquire', name)).toBeNull()
      expect(await holder.call('confirm', name)).toBe('held')
      const [next, released] = await Promise.all([contender.call('acquire', name, { waitMs: WAIT_MS }), holder.call('release', name)])
      expect(released).toEqual({ released: true })
      expect(next).toBeGreaterThan(token)
      expect(await contender.end()).toEqual({ code: 0, stderr: '' })
    },
  )
})

test.each(RUNTIMES)('on SQLite, every runtime takes over from a killed holder on %s', async (runtime) => {
  const url = `file:${mkdtempSync(join(folder, 'killed-'))}`
  const holder = spawnForTest(runtime, url)
  await holder.call('reachUptime', HOLDER_UPTIME_MS)
  const waiters = []
  for (const name of RUNTIMES) {
    // The lease outlasts the wait, so only the holder's death can free the lock.
    const token = await holder.call('acquire', name, { ttlMs: 10 * WAIT_MS })
    const remote = spawnForTest(name, url)
    expect(await remote.call('tryAcquire', name), name).toBeNull()
    expect(await holder.call('confirm', name), name).toBe('held')
    waiters.push({ name, token, remote })
  }
  const takeovers = waiters.map(async ({ name, token, remote }) => {
    expect(await remote.call('acquire', name, { waitMs: WAIT_MS }), name).toBeGreaterThan(token)
  })
  await Promise.all([...takeovers, holder.kill()])
})

test.concurrent.for(RUNTIMES)('renewInThread keeps a lock while the event loop is blocked on %s', async (runtime, context) => {
  const ttlMs = 3_000
  const remote = spawnRemote(runtime, { url: redis.url, renewInThread: true })
  context.onTestFinished(() => remote.kill())
  // The worker thread's clock may start at zero, more than a lease behind the main thread's.
  await remote.call('reachUptime', 1.5 * ttlMs)
  await remote.call('acquire', runtime, { ttlMs })
  await remote.call('block', 1.5 * ttlMs)
  context.expect(await remote.call('confirm', runtime)).toBe('held')
  context.expect(await remote.call('release', runtime)).toEqual({ released: true })
  context.expect(await remote.end()).toEqual({ code: 0, stderr: '' })
})
