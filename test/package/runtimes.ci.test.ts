import { mkdtempSync } from 'node:fs'
import { afterAll, beforeAll, describe, inject, type TestContext, test, vi } from 'vitest'
import { openDatabase } from '../../src/store/sqlite/driver.js'
import { getRuntimeCommand, getSqliteDriver, RUNTIMES } from './command.js'
import type { Runtime } from './install-runtimes.js'
import { createProject } from './project.js'
import { HOLDER_UPTIME_MS, Remote, WAIT_MS } from './remote.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { run } from './run.js'

// Processes of different runtimes that share locks.

vi.setConfig({ testTimeout: 90_000 })

const redis = requireRedis()
const postgres = requirePostgres()
const projects = new Map<Runtime, string>()

beforeAll(async () => {
  for (const runtime of RUNTIMES) projects.set(runtime, await createProject(inject('app'), ['pg', ...getSqliteDriver(runtime)]))
})

const newFileUrl = (): string => `file:${mkdtempSync(`${inject('app')}-locks-`)}`

function spawnRemote(runtime: Runtime, options: { url: string; renewInThread?: boolean }, context?: TestContext): Remote {
  const usesFiles = options.url.startsWith('file:') || options.renewInThread === true
  const remote = new Remote(projects.get(runtime)!, getRuntimeCommand(runtime, usesFiles), options)
  context?.onTestFinished(() => remote.kill())
  return remote
}

describe.each([
  ['SQLite', newFileUrl],
  ['PostgreSQL', () => postgres.url],
  ['Redis', () => redis.url],
])('on %s', (_store, getUrl) => {
  const holders = new Map<Runtime, Remote>()
  let url: string
  beforeAll(async () => {
    url = getUrl()
    for (const runtime of RUNTIMES) holders.set(runtime, spawnRemote(runtime, { url }))
    await Promise.all([...holders.values()].map((holder) => holder.call('reachUptime', HOLDER_UPTIME_MS)))
  })
  afterAll(async () => void (await Promise.all([...holders.values()].map((holder) => holder.kill()))))

  test.concurrent.for(RUNTIMES)('a holder on each runtime excludes a newer process on %s', async (second, context) => {
    const { expect } = context
    const held = []
    for (const [first, holder] of holders) {
      const name = `${first}, then ${second}`
      held.push({ name, holder, token: await holder.call('acquire', name, { waitMs: WAIT_MS }) })
    }
    const contender = spawnRemote(second, { url }, context)
    for (const { name, holder, token } of held) {
      expect(await contender.call('tryAcquire', name), name).toBeNull()
      expect(await holder.call('confirm', name), name).toBe('held')
      const [next, released] = await Promise.all([contender.call('acquire', name, { waitMs: WAIT_MS }), holder.call('release', name)])
      expect(released, name).toEqual({ released: true })
      expect(next, name).toBeGreaterThan(token)
    }
    expect(await contender.end()).toEqual({ code: 0, stderr: '' })
  })
})

test.concurrent.for(RUNTIMES)('on SQLite, every runtime takes over from a killed holder on %s', async (runtime, context) => {
  const { expect } = context
  const url = newFileUrl()
  const holder = spawnRemote(runtime, { url }, context)
  await holder.call('reachUptime', HOLDER_UPTIME_MS)
  const waiters = []
  for (const name of RUNTIMES) {
    // The lease outlasts the wait, so only the holder's exit can free the lock.
    const token = await holder.call('acquire', name, { ttlMs: 10 * WAIT_MS })
    const remote = spawnRemote(name, { url }, context)
    expect(await remote.call('tryAcquire', name), name).toBeNull()
    expect(await holder.call('confirm', name), name).toBe('held')
    waiters.push({ name, token, remote })
  }
  const takeovers = waiters.map(async ({ name, token, remote }) => {
    expect(await remote.call('acquire', name, { waitMs: WAIT_MS }), name).toBeGreaterThan(token)
  })
  await Promise.all([...takeovers, holder.kill()])
})

test.concurrent.for(RUNTIMES)('on SQLite, a new process waits for a locked database on %s', async (runtime, context) => {
  const { expect } = context
  const url = newFileUrl()
  await spawnRemote('Node.js 20', { url }, context).call('acquire', 'other', { waitMs: WAIT_MS })
  const writer = openDatabase(`${url.slice('file:'.length)}/locks.db`)
  context.onTestFinished(() => writer.close())
  writer.exec('PRAGMA busy_timeout = 10000; BEGIN IMMEDIATE')
  const remote = spawnRemote(runtime, { url }, context)
  // A permanent error would quote SQLite's message.
  await expect(remote.call('acquire', 'k', { waitMs: 300 })).rejects.toThrow(/LOCK_UNAVAILABLE(?!.*database is locked$)/)
  writer.exec('COMMIT')
  expect(await remote.call('acquire', 'k', { waitMs: WAIT_MS })).toBeGreaterThan(0)
})

test.concurrent.for(['Node.js 24', 'Deno'] as const)('on SQLite, a probe does not fail a new process on %s', async (runtime, context) => {
  const output = await run(projects.get(runtime)!, ...getRuntimeCommand(runtime, true), 'probed-liveness-file.mjs', newFileUrl())
  context.expect(output).toBe('held\n')
})

test.concurrent.for(RUNTIMES)('renewInThread keeps a lock while the event loop is blocked on %s', async (runtime, context) => {
  const ttlMs = 6_000
  const remote = spawnRemote(runtime, { url: redis.url, renewInThread: true }, context)
  // The worker thread's clock may start at zero, more than a lease behind the main thread's.
  await remote.call('reachUptime', 1.5 * ttlMs)
  await remote.call('acquire', runtime, { ttlMs })
  await remote.call('block', 1.5 * ttlMs)
  context.expect(await remote.call('confirm', runtime)).toBe('held')
  context.expect(await remote.call('release', runtime)).toEqual({ released: true })
  context.expect(await remote.end()).toEqual({ code: 0, stderr: '' })
})
