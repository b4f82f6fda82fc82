// Repeats test/stores/redis/acl.ci.test.ts with Cluster clients.

import { createRequire } from 'node:module'
import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { BuiltinClusterClient } from '../../../src/store/redis/clients/builtin/cluster.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { ACL_RULES, COMMAND_PERMISSIONS, getDenials, getExtraPermissions, isPattern } from '../../support/servers/acl-rules.js'
import { useCluster } from '../../support/servers/cluster.js'
import { until } from '../../support/util/until.js'

/** On a Cluster: the ACL user from docs/redis-acl.md, and grants acknowledged by replicas. */

const require = createRequire(import.meta.url)
// The long timeout keeps a busy machine from triggering a failover.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })
const cleanups: (() => unknown)[] = []
const LOGIN = { username: 'locks', password: 'a secret of this test' }

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

/** Creates the user on every node, because ACL users are not replicated. */
async function addUser(permissions: readonly string[]): Promise<void> {
  const args = ['SETUSER', LOGIN.username, 'reset', 'on', `>${LOGIN.password}`, ...ACL_RULES.filter(isPattern), ...permissions]
  await Promise.all(cluster.servers.nodes.map((node) => node.command('ACL', ...args)))
}

async function getDenied(): Promise<string[]> {
  const logs = await Promise.all(cluster.servers.nodes.map((node) => node.command('ACL', 'LOG', '128')))
  return logs.flatMap((log) => getDenials(log, LOGIN.username))
}

const CLIENTS: Record<string, () => Promise<unknown>> = {
  'built-in client': async () => new BuiltinClusterClient({ seeds: cluster.seeds, options: LOGIN, label: 'the cluster' }),
  'redis 6': async () => {
    const rootNodes = cluster.seeds.map((socket) => ({ socket }))
    const raw = require('redis-6').createCluster({ rootNodes, defaults: LOGIN })
    raw.on('error', () => {})
    await raw.connect()
    cleanups.push(() => raw.destroy())
    return raw
  },
}

async function open(library: string, options: object = {}): Promise<Locksmith> {
  const locksmith = createLocksmith({ client: await CLIENTS[library]?.(), ...options })
  cleanups.push(() => locksmith.close())
  return locksmith
}

/** Acquires a name and releases it to two waiters. If this hangs, closing `a` and `b` ends it. */
async function contendOnce(a: Locksmith, b: Locksmith, name: string): Promise<void> {
  const semaphore = (locksmith: Locksmith) => locksmith.semaphore(name, 3)
  const lock = await semaphore(a).acquire({ permits: 2 })
  const waiting = [semaphore(b).acquire({ permits: 2 }), semaphore(a).acquire({ permits: 3 })]
  const releases = Promise.all(waiting.map(async (claim) => (await claim).release()))
  releases.catch(() => {})
  const owner = await cluster.getOwner(name)
  const usesShardedChannel = async () => {
    // waitForWaiters() would retry after close().
    if ((await a.query({ name })).pending.length !== 2) return false
    const records: string[] = await owner.command('HVALS', `__halocksmith:{${name}}:waiters`)
    return records.every((record) => / s\w+ /.test(record))
  }
  await until(usesShardedChannel, { description: 'both waiters are set to be notified by SPUBLISH' })
  await lock.release()
  await releases
}

test('every documented permission is required', async () => {
  const extras = getExtraPermissions('Cluster')
  const required: string[] = []
  for (const extra of extras) {
    await addUser([...COMMAND_PERMISSIONS, ...extras.filter((permission) => permission !== extra)])
    await Promise.all(cluster.servers.nodes.map((node) => node.command('ACL', 'LOG', 'RESET')))
    const [a, b] = [await open('built-in client'), await open('built-in client')]
    const isDenied = async () => (await getDenied()).includes(extra.slice(1))
    let isDone = false
    const scenario = contendOnce(a, b, extra)
      .catch(() => {})
      .finally(() => {
        isDone = true
      })
    await until(async () => isDone || (await isDenied()), { description: `${extra} is denied, or the scenario ends` })
    await Promise.all([a.close(), b.close()])
    await scenario
    if (await isDenied()) required.push(extra)
  }
  // ASKING is only needed for a command to a slot that is being migrated.
  expect([...required, '+asking'].sort()).toEqual(extras.sort())
})

describe.each(Object.keys(CLIENTS))('%s', (library) => {
  test('works with the documented permissions, and no command is denied', async () => {
    await addUser([...COMMAND_PERMISSIONS, ...getExtraPermissions('Cluster'), ...getExtraPermissions('`minReplicas')])
    await Promise.all(cluster.servers.nodes.map((node) => node.command('ACL', 'LOG', 'RESET')))
    const [a, b] = [await open(library), await open(library)]
    for (const name of await cluster.getNamePerPrimary()) {
      const lock = await a.acquire(name)
      const waiting = b.acquire(name)
      await waitForWaiters(a, name)
      await lock.extend()
      await lock.release()
      await (await waiting).release()
      const semaphore = await a.semaphore(`${name}s`, 3).acquire({ permits: 2 })
      const second = b.semaphore(`${name}s`, 3).acquire({ permits: 2 })
      await waitForWaiters(a, `${name}s`)
      const third = a.semaphore(`${name}s`, 3).acquire({ permits: 3 })
      await waitForWaiters(a, `${name}s`, 2)
      await semaphore.release()
      for (const next of [second, third]) await (await next).release()
      await a.acquire(`${name}f`)
      await b.forceRelease(`${name}f`)
      await (await a.acquire(name, { minReplicas: 1 })).release()
    }
    await a.query()
    expect(await getDenied()).toEqual([])
  })

  test('a grant requires the acknowledgment of a replica of the name’s primary', async () => {
    await addUser(['+@all'])
    const locksmith = await open(library, { minReplicas: 1 })
    const names = await cluster.getNamePerPrimary()
    const locks = await Promise.all(names.map((name) => locksmith.acquire(name)))
    for (const lock of locks) {
      await lock.extend()
      await lock.release()
    }
    for (const node of cluster.servers.nodes) {
      const [role] = await node.command('ROLE')
      if (role === 'slave') await node.pause()
    }
    const errors = await Promise.all(names.map((name) => getRejection(locksmith.acquire(name, { ttlMs: 3_000 }))))
    for (const error of errors) expect(error.message).toContain('only 0 of the 1 replicas')
  })
})
