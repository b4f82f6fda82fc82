import { describe, inject, type TestContext, test } from 'vitest'
import { createProject } from './project.js'
import { Remote, WAIT_MS } from './remote.js'
import { requirePostgres, requireRedis } from './required-servers.js'

// The function lifecycle in docs/serverless.md: a platform freezes a process between invocations, and kills it at its timeout.

const TTL_MS = 3_000

const redis = requireRedis()
const postgres = requirePostgres()

const TERMINATE_BACKENDS = `SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity
  WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`

describe.each([
  ['Redis', () => redis.url, () => redis.killClients()],
  ['PostgreSQL', () => postgres.url, () => postgres.server.query(TERMINATE_BACKENDS)],
])('on %s', (_store, getUrl, closeConnections) => {
  async function spawnInstances({ onTestFinished }: TestContext): Promise<[Remote, Remote]> {
    const project = await createProject(inject('app'), ['pg'])
    const spawnInstance = () => {
      const remote = new Remote(project, [process.execPath], { url: getUrl(), waitMs: WAIT_MS })
      onTestFinished(() => remote.kill())
      return remote
    }
    return [spawnInstance(), spawnInstance()]
  }

  test('an instance that is frozen while idle blocks no other instance, and reconnects when it resumes', async (context) => {
    const { expect } = context
    const [frozen, other] = await spawnInstances(context)
    await frozen.call('acquire', 'idle')
    await frozen.call('release', 'idle')
    frozen.signal('SIGSTOP')
    expect(await other.call('tryAcquire', 'idle')).not.toBeNull()
    await other.call('release', 'idle')
    await closeConnections()

    const token = frozen.call('tryAcquire', 'idle')
    frozen.signal('SIGCONT')
    expect(await token).not.toBeNull()
    expect(await frozen.end()).toEqual({ code: 0, stderr: '' })
  })

  test('an instance that is frozen with a lock loses it when the lease expires', async (context) => {
    const { expect } = context
    const [frozen, other] = await spawnInstances(context)
    const token = await frozen.call('acquire', 'held', { ttlMs: TTL_MS })
    frozen.signal('SIGSTOP')
    expect(await other.call('acquire', 'held')).toBeGreaterThan(token)

    frozen.signal('SIGCONT')
    expect(await frozen.call('release', 'held')).toMatchObject({ released: false, reason: 'lost' })
    expect(await other.call('confirm', 'held')).toBe('held')
  })

  test('an instance that is killed keeps its locks until their leases expire', async (context) => {
    const { expect } = context
    const [killed, other] = await spawnInstances(context)
    await killed.call('acquire', 'long lease', { ttlMs: 10 * WAIT_MS })
    const token = await killed.call('acquire', 'short lease', { ttlMs: TTL_MS })
    await killed.kill()
    expect(await other.call('acquire', 'short lease')).toBeGreaterThan(token)
    expect(await other.call('tryAcquire', 'long lease')).toBeNull()
  })
})
