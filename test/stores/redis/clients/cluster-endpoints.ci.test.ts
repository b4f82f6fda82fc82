import { readFileSync } from 'node:fs'
import { afterEach, beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../../../../scripts/servers/redis-server.mjs'
import { BuiltinClusterClient } from '../../../../src/store/redis/clients/builtin/cluster.js'
import { getDiscoveredSocketOptions } from '../../../../src/store/redis/clients/builtin/tls-names.js'
import type { RedisClient } from '../../../../src/store/redis/clients/client.js'
import type { NodeRedisSocketOptions } from '../../../../src/store/redis/clients/node-redis/library.js'
import { parseClusterSlots } from '../../../../src/store/redis/clients/shared/cluster/cluster-slots.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { useRedis } from '../../../support/servers/redis.js'
import { tlsFile } from '../../../support/servers/tls.js'
import { until } from '../../../support/util/until.js'

/**
 * Endpoints announced by Cluster nodes: an address that is not in the certificate, an unknown endpoint, or a hostname that is not set yet.
 */

const clients: RedisClient[] = []
afterEach(async () => {
  for (const client of clients.splice(0)) await client.close()
})

function open(host: string, port: number, socket: NodeRedisSocketOptions = {}): RedisClient {
  const client = new BuiltinClusterClient({ seeds: [{ host, port }], options: { socket }, label: `${host}:${port}` })
  clients.push(client)
  client.connect()
  return client
}

describe('over TLS, with a certificate for the hostname and nodes that announce IP addresses', async () => {
  const ca = readFileSync(tlsFile('authority.pem'), 'utf8')
  const port = await freePort()
  const tlsArgs = [
    '--tls-cert-file',
    tlsFile('named.pem'),
    '--tls-key-file',
    tlsFile('named.key'),
    '--tls-ca-cert-file',
    tlsFile('authority.pem'),
  ]
  // By default the cluster bus uses the port plus 10,000, which may be in use.
  const busPort = `${await freePort()}`
  const cluster = ['--cluster-enabled', 'yes', '--cluster-port', busPort, '--tls-cluster', 'yes', '--cluster-announce-ip', '127.0.0.1']
  const redis = useRedis({ args: ['--tls-port', `${port}`, '--tls-auth-clients', 'no', ...tlsArgs, ...cluster], shared: true })
  beforeAll(async () => {
    await redis.command('CLUSTER', 'ADDSLOTSRANGE', 0, 16_383)
    await until(async () => String(await redis.command('CLUSTER', 'INFO')).includes('cluster_state:ok'))
  })

  test('verifies the certificate against the configured hostname', async () => {
    const client = open('localhost', port, { tls: true, ca })
    await until(() => client.isUp)
    expect(await client.command(['SET', 'a', '1'], 'a')).toBe('OK')
  })

  test.each([
    ['no hostname is configured', '127.0.0.1', {}],
    ['the caller sets a different servername', 'localhost', { servername: 'redis.example.com' }],
  ])('rejects the certificate when %s', async (_, host, options) => {
    const client = open(host, port, { tls: true, ca, ...options })
    await until(() => client.lastError?.message.includes('altnames'), { description: 'the certificate does not match' })
    expect(client.isUp).toBe(false)
  })
})

test('accepts a certificate for the announced IP address or for any configured hostname', () => {
  const certificate = (subjectaltname: string) => ({ subject: { CN: 'redis' }, subjectaltname }) as never
  const socket = getDiscoveredSocketOptions('10.0.0.7', 6379, { tls: true }, ['a.redis.test', '10.0.0.1', 'b.redis.test'])
  const check = socket.checkServerIdentity as (host: string, certificate: never) => Error | undefined
  expect(socket).toMatchObject({ host: '10.0.0.7', port: 6379, servername: 'a.redis.test' })
  for (const name of ['IP Address:10.0.0.7', 'DNS:a.redis.test', 'DNS:b.redis.test', 'DNS:*.redis.test'])
    expect(check('a.redis.test', certificate(name))).toBeUndefined()
  for (const name of ['IP Address:10.0.0.1', 'DNS:c.org']) expect(check('a.redis.test', certificate(name))).toBeInstanceOf(Error)
  const plain = { host: 'c.test', port: 1, tls: true }
  expect(getDiscoveredSocketOptions('c.test', 1, { tls: true }, ['a.redis.test'])).toEqual(plain)
  expect(getDiscoveredSocketOptions('10.0.0.7', 1, {}, ['a.redis.test'])).toEqual({ host: '10.0.0.7', port: 1 })
})

describe('cluster-preferred-endpoint-type', () => {
  const cluster = useCluster({ replicas: 0, nodeTimeoutMs: 60_000 })
  const setConfig = (...setting: string[]) => Promise.all(cluster.servers.nodes.map((node) => node.command('CONFIG', 'SET', ...setting)))
  const seedPort = () => cluster.seeds[0]?.port as number
  const keys = Array.from({ length: 30 }, (_, i) => `key${i}`)
  const setAll = (client: RedisClient) => Promise.all(keys.map((key) => client.command(['SET', key, 'x'], key)))

  afterEach(async () => {
    await setConfig('cluster-preferred-endpoint-type', 'ip')
    await setConfig('cluster-announce-hostname', '')
  })

  test('unknown-endpoint: connects to the host that sent the reply', async () => {
    await setConfig('cluster-preferred-endpoint-type', 'unknown-endpoint')
    const client = open('localhost', seedPort())
    await until(() => client.isUp)
    expect(new Set(await setAll(client))).toEqual(new Set(['OK']))
  })

  test('hostname: keeps polling until the nodes announce a hostname', async () => {
    await setConfig('cluster-preferred-endpoint-type', 'hostname')
    const client = open('127.0.0.1', seedPort())
    await until(async () => (await client.command(['SET', 'a', '1'], 'a').catch((error) => error.message)) !== undefined)
    expect(client.isUp).toBe(false)
    await setConfig('cluster-announce-hostname', 'localhost')
    await until(() => client.isUp)
    await until(async () => (await setAll(client).catch(() => [])).length === keys.length)
  })
})

test('CLUSTER SLOTS: an empty host means the replying host, and ? means that the owner is not known yet', () => {
  const range = (from: number, to: number, host: unknown) => [from, to, [host, 7000, 'id']]
  const owners = parseClusterSlots([range(0, 1, null), range(2, 2, ''), range(3, 3, '?'), range(4, 16_383, '10.0.0.7')], 'seed')
  expect(owners?.slice(0, 5)).toEqual(['seed:7000', 'seed:7000', 'seed:7000', undefined, '10.0.0.7:7000'])
})
