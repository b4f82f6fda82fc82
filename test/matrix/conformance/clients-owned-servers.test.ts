import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { freePort } from '../../../scripts/redis-server.mjs'
import type { NodeRedisOptions } from '../../../src/store/redis/clients/node-redis/wire.js'
import { createOwnedClient } from '../../../src/store/redis/clients/own/client.js'
import { testClients } from '../../support/clients/client-cases.js'
import type { Library } from '../../support/clients/libraries.js'
import { useRedis } from '../../support/servers/redis.js'
import { tlsFile } from '../../support/servers/tls.js'

/** The port's contract on our own connection, in each way that it gets to a server. */

const PASSWORD = 'p@ss/w:rd'
const host = '127.0.0.1'
const ca = readFileSync(tlsFile('authority.pem'), 'utf8')

/** @param options known when a case runs */
function way(name: string, options: () => NodeRedisOptions): Library<undefined> {
  const another = () => createOwnedClient({ options: options(), describe: name })
  const connect = async () => {
    const client = another()
    client.connect()
    return { raw: client, client, another, dispose: async () => {} }
  }
  return { name, wake: 'publish', skip: undefined, connect }
}

describe('a server with a password, TLS and a socket in the file system', async () => {
  const tlsPort = await freePort()
  const folder = mkdtempSync(join(tmpdir(), 'own-'))
  const path = join(folder, 'redis.sock')
  afterAll(() => rmSync(folder, { recursive: true, force: true }))
  const files = [
    '--tls-cert-file',
    tlsFile('server.pem'),
    '--tls-key-file',
    tlsFile('server.key'),
    '--tls-ca-cert-file',
    tlsFile('authority.pem'),
  ]
  const args = ['--tls-port', `${tlsPort}`, '--tls-auth-clients', 'no', ...files, '--unixsocket', path]
  const redis = useRedis({ args, password: PASSWORD })
  const user = ['on', `>${PASSWORD}`, '~*', '&*', '+@all']
  beforeEach(async () => void (await redis.command('ACL', 'SETUSER', 'ann', 'reset', ...user)))

  const ways = [
    way('as a user, in RESP2, with a name', () => ({
      ...{ username: 'ann', password: PASSWORD, RESP: 2, name: 'night' },
      socket: { host, port: redis.port },
    })),
    way('over TLS', () => ({ username: 'ann', password: PASSWORD, socket: { host, port: tlsPort, tls: true, ca } })),
    way('through the file system', () => ({ password: PASSWORD, socket: { path } })),
    way('with a credentialsProvider', () => ({
      credentialsProvider: { type: 'async-credentials-provider', credentials: async () => ({ password: PASSWORD }) },
      socket: { host, port: redis.port },
    })),
  ]
  testClients(ways, { where: () => undefined, command: (...command) => redis.command(...command) })

  test.each([{ port: () => redis.port }, { port: () => tlsPort, tls: true, ca }])(
    'a host is reached at its second address where the first is dead: %o',
    async ({ port, ...options }) => {
      const addresses = ['127.0.0.77', host].map((address) => ({ address, family: 4 }))
      const lookup = (_: string, __: object, done: (error: null, found: object[]) => void) => done(null, addresses)
      // The servers that tests start listen at one address.
      const socket = { host: 'two.example', port: port(), autoSelectFamily: true, lookup, servername: 'localhost', ...options }
      const client = createOwnedClient({ options: { password: PASSWORD, socket }, describe: 'two.example' })
      onTestFinished(() => client.close())
      await client.opened()
      expect(await client.command(['PING'])).toBe('PONG')
    },
  )
})

describe('a server that knows RESP2 only', () => {
  const redis = useRedis({ args: ['--rename-command', 'HELLO', ''], password: PASSWORD })
  const ways = [way('with the password', () => ({ password: PASSWORD, database: 0, socket: { host, port: redis.port } }))]
  testClients(ways, { where: () => undefined, command: (...command) => redis.command(...command) })
})
