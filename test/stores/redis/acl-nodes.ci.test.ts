import { afterEach, expect, inject, test } from 'vitest'
import { type RedisServer, startRedis } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { inspectDeep } from '../../support/clients/libraries.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { ACL_RULES, COMMAND_PERMISSIONS, getDenials, getExtraPermissions, isPattern } from '../../support/servers/acl-rules.js'
import { useReplicaSet } from '../../support/servers/replicas.js'

/** The ACL user from docs/redis-acl.md on multi-node topologies: a quorum, a primary with replicas, and Sentinel. */

const LOGIN = { username: 'locks', password: 'a secret of this test' }
const cleanups: (() => unknown)[] = []

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

async function addUser(servers: readonly RedisServer[], rules: readonly string[]): Promise<void> {
  const args = ['SETUSER', LOGIN.username, 'reset', 'on', `>${LOGIN.password}`, ...rules]
  await Promise.all(servers.map((server) => server.command('ACL', ...args)))
  await Promise.all(servers.map((server) => server.command('ACL', 'LOG', 'RESET')))
}

async function getDenied(servers: readonly RedisServer[]): Promise<string[]> {
  const logs = await Promise.all(servers.map((server) => server.command('ACL', 'LOG', '128')))
  return logs.flatMap((log) => getDenials(log, LOGIN.username))
}

function open(options: LocksmithOptions): Locksmith {
  const locksmith = createLocksmith(options)
  cleanups.push(() => locksmith.close())
  return locksmith
}

async function runAllOperations(options: LocksmithOptions): Promise<void> {
  const [a, b] = [open(options), open(options)]
  const lock = await a.acquire('a')
  const waiting = b.acquire('a')
  await waitForWaiters(a, 'a')
  await lock.extend()
  await lock.release()
  await (await waiting).release()
  await a.query()
  await a.acquire('f')
  await b.forceRelease('f')
}

test('the documented permissions suffice on independent servers', async ({ skip }) => {
  const redis = inject('redisProgram')
  if (redis.path === null) return skip(redis.reason)
  const servers = await Promise.all([0, 1, 2].map(() => startRedis({ redis })))
  cleanups.push(() => Promise.all(servers.map((server) => server.stop())))
  await addUser(servers, [...ACL_RULES.filter(isPattern), ...COMMAND_PERMISSIONS, ...getExtraPermissions('Quorum')])
  await runAllOperations({ nodes: servers.map(({ port }) => port), redis: LOGIN })
  expect(await getDenied(servers)).toEqual([])
})

// The long timeout keeps a busy machine from triggering a failover.
const replicas = useReplicaSet({ replicas: 2, sentinels: 3, downAfterMs: 60_000 })

test('the documented permissions suffice on a primary with replicas', async () => {
  const { nodes } = replicas.set
  await addUser(nodes, [...ACL_RULES.filter(isPattern), ...COMMAND_PERMISSIONS, ...getExtraPermissions('`minReplicas')])
  await runAllOperations({ nodes: replicas.set.addresses, redis: LOGIN, minReplicas: 1 })
  expect(await getDenied(nodes)).toEqual([])
})

test('the documented permissions suffice with sentinels', async () => {
  const { nodes, sentinels } = replicas.set
  await addUser(nodes, [...ACL_RULES.filter(isPattern), ...COMMAND_PERMISSIONS])
  await addUser(sentinels, ['resetchannels', '-@all', ...getExtraPermissions('Sentinel, on the sentinels')])
  const sentinelOptions = replicas.set.sentinelAddresses.map((address) => {
    const [host, port] = address.split(':') as [string, string]
    return { host, port: Number(port), ...LOGIN }
  })
  await runAllOperations({ sentinels: sentinelOptions, redis: LOGIN })
  expect(await getDenied([...nodes, ...sentinels])).toEqual([])
})

const WRONG_LOGIN = { username: 'locks', password: 'n0-such-pa55' }
const withLogin = (address: string): string => `redis://${WRONG_LOGIN.username}:${WRONG_LOGIN.password}@${address}`
const asObject = (address: string) => ({ host: '127.0.0.1', port: Number(address.split(':')[1]), ...WRONG_LOGIN })

const CONFIGURATIONS: Record<string, () => LocksmithOptions> = {
  'nodes, with the password in the client options': () => ({ nodes: replicas.set.addresses, redis: WRONG_LOGIN }),
  'nodes with individual passwords': () => ({ nodes: replicas.set.addresses.map(asObject) }),
  'nodes as URLs': () => ({ nodes: replicas.set.addresses.map(withLogin) }),
  'the primary behind sentinels': () => ({ sentinels: replicas.set.sentinelAddresses, redis: WRONG_LOGIN }),
  'sentinels with individual passwords': () => ({ sentinels: replicas.set.sentinelAddresses.map(asObject) }),
  'sentinels as URLs': () => ({ sentinels: replicas.set.sentinelAddresses.map(withLogin) }),
}

test.each(Object.keys(CONFIGURATIONS))('a wrong password is not exposed: %s', async (configuration) => {
  const locksmith = open((CONFIGURATIONS[configuration] as () => LocksmithOptions)())
  const errors = [await getRejection(locksmith.acquire('a', { waitMs: 500 })), await getRejection(locksmith.query())]
  for (const error of errors) {
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(inspectDeep(error)).not.toContain(WRONG_LOGIN.password)
    expect(error.stack).not.toContain(WRONG_LOGIN.password)
  }
  expect(inspectDeep(locksmith) + JSON.stringify(locksmith)).not.toContain(WRONG_LOGIN.password)
})
