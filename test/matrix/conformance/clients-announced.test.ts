import { readFileSync } from 'node:fs'
import { afterEach, beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../../../scripts/redis-server.mjs'
import type { RedisClient } from '../../../src/store/redis/clients/client.js'
import { ownersIn } from '../../../src/store/redis/clients/common/cluster-slots.js'
import type { NodeRedisSocketOptions } from '../../../src/store/redis/clients/node-redis/wire.js'
import { socketTo } from '../../../src/store/redis/clients/own/announced.js'
import { createOwnedClusterClient } from '../../../src/store/redis/clients/own/cluster.js'
import { useCluster } from '../../support/servers/cluster.js'
import { useRedis } from '../../support/servers/redis.js'
import { tlsFile } from '../../support/servers/tls.js'
import { until } from '../../support/util/until.js'

/** Where the nodes of a Cluster say that they are: at addresses that their certificates do not have, at no address, or nowhere yet. */

const clients: RedisClient[] = []
afterEach(async () => {
  for (const client of clients.splice(0)) await client.close()
})

function open(host: string, port: number, socket: NodeRedisSocketOptions = {}): RedisClient {
  const client = createOwnedClusterClient({ seeds: [{ host, port }], options: { socket }, describe: `${host}:${port}` })
  clients.push(client)
  client.connect()
  return client
}

describe('over TLS, with a certificate for the name and nodes that are announced by IP address', async () => {
  const ca = readFileSync(tlsFile('authority.pem'), 'utf8')
  const port = await freePort()
  const files = [
    '--tls-cert-file',
    tlsFile('named.pem'),
    '--tls-key-file',
    tlsFile('named.key'),
    '--tls-ca-cert-file',
    tlsFile('authority.pem'),
  ]
  // Without it the nodes' own port is the one above by 10,000, which somebody may have.
  const busPort = `${await freePort()}`
  const cluster = ['--cluster-enabled', 'yes', '--cluster-port', busPort, '--tls-cluster', 'yes', '--cluster-announce-ip', '127.0.0.1']
  const redis = useRedis({ args: ['--tls-port', `${port}`, '--tls-auth-clients', 'no', ...files, ...cluster], shared: true })
  beforeAll(async () => {
    await redis.command('CLUSTER', 'ADDSLOTSRANGE', 0, 16_383)
    await until(async () => String(await redis.command('CLUSTER', 'INFO')).includes('cluster_state:ok'))
  })

  test('the name that was given is what counts', async () => {
    const client = open('localhost', port, { tls: true, ca })
    await until(() => client.isUp)
    expect(await client.command(['SET', 'a', '1'], 'a')).toBe('OK')
  })

  test.each([
    ['without a name', '127.0.0.1', {}],
    ['with another name that the caller insists on', 'localhost', { servername: 'redis.example.com' }],
  ])('%s it is refused', async (_, host, options) => {
    const client = open(host, port, { tls: true, ca, ...options })
    await until(() => client.problem?.message.includes('altnames'), { what: 'the certificate does not match' })
    expect(client.isUp).toBe(false)
  })
})

test('at an address, a certificate may be for that, or for any of the hosts that were named', () => {
  const certificate = (subjectaltname: string) => ({ subject: { CN: 'redis' }, subjectaltname }) as never
  const socket = socketTo('10.0.0.7', 6379, { tls: true }, ['a.redis.test', '10.0.0.1', 'b.redis.test'])
  const check = socket.checkServerIdentity as (host: string, certificate: never) => Error | undefined
  expect(socket).toMatchObject({ host: '10.0.0.7', port: 6379, servername: 'a.redis.test' })
  for (const name of ['IP Address:10.0.0.7', 'DNS:a.redis.test', 'DNS:b.redis.test', 'DNS:*.redis.test'])
    expect(check('a.redis.test', certificate(name))).toBeUndefined()
  for (const name of ['IP Address:10.0.0.1', 'DNS:c.org']) expect(check('a.redis.test', certificate(name))).toBeInstanceOf(Error)
  const plain = { host: 'c.test', port: 1, tls: true }
  expect(socketTo('c.test', 1, { tls: true }, ['a.redis.test'])).toEqual(plain)
  expect(socketTo('10.0.0.7', 1, {}, ['a.redis.test'])).toEqual({ host: '10.0.0.7', port: 1 })
})

describe('as the servers are told to name themselves', () => {
  const cluster = useCluster({ replicas: 0, nodeTimeoutMs: 60_000 })
  const set = (...setting: string[]) => Promise.all(cluster.servers.nodes.map((node) => node.command('CONFIG', 'SET', ...setting)))
  const seed = () => cluster.seeds[0]?.port as number
  const keys = Array.from({ length: 30 }, (_, i) => `key${i}`)
  const setAll = (client: RedisClient) => Promise.all(keys.map((key) => client.command(['SET', key, 'x'], key)))

  afterEach(async () => {
    await set('cluster-preferred-endpoint-type', 'ip')
    await set('cluster-announce-hostname', '')
  })

  test('not at all: at the host that answered', async () => {
    await set('cluster-preferred-endpoint-type', 'unknown-endpoint')
    const client = open('localhost', seed())
    await until(() => client.isUp)
    expect(new Set(await setAll(client))).toEqual(new Set(['OK']))
  })

  test('by a name that they do not have yet: they are asked until they have', async () => {
    await set('cluster-preferred-endpoint-type', 'hostname')
    const client = open('127.0.0.1', seed())
    await until(async () => (await client.command(['SET', 'a', '1'], 'a').catch((error) => error.message)) !== undefined)
    expect(client.isUp).toBe(false)
    await set('cluster-announce-hostname', 'localhost')
    await until(() => client.isUp)
    await until(async () => (await setAll(client).catch(() => [])).length === keys.length)
  })
})

test('CLUSTER SLOTS: no host is the one that answered, and ? is nobody yet', () => {
  const range = (from: number, to: number, host: unknown) => [from, to, [host, 7000, 'id']]
  const owners = ownersIn([range(0, 1, null), range(2, 2, ''), range(3, 3, '?'), range(4, 16_383, '10.0.0.7')], 'seed')
  expect(owners?.slice(0, 5)).toEqual(['seed:7000', 'seed:7000', 'seed:7000', undefined, '10.0.0.7:7000'])
})
