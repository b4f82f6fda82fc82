// Repeats test/stores/redis/clients/conformance.ci.test.ts with built-in clients that use a password, TLS or a Unix socket.

import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { freePort } from '../../../../scripts/servers/redis-server.mjs'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import type { NodeRedisOptions } from '../../../../src/store/redis/clients/node-redis/library.js'
import { testClients } from '../../../support/clients/client-cases.js'
import type { Library } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'
import { tlsFile } from '../../../support/servers/tls.js'

/** Runs the client adapter contract on the built-in client, for each way of connecting to a server. */

const PASSWORD = 'p@ss/w:rd'
const host = '127.0.0.1'
const ca = readFileSync(tlsFile('authority.pem'), 'utf8')

/** @param options evaluated when a test case runs */
function createVariant(name: string, options: () => NodeRedisOptions): Library<undefined> {
  const another = () => new BuiltinClient({ options: options(), label: name })
  const connect = async () => {
    const client = another()
    client.connect()
    return { raw: client, client, createAdapter: another, dispose: async () => {} }
  }
  return { name, wake: 'publish', skip: undefined, connect }
}

describe('a server with a password, TLS and a Unix socket', async () => {
  const tlsPort = await freePort()
  const dir = mkdtempSync(join(tmpdir(), 'own-'))
  const path = join(dir, 'redis.sock')
  afterAll(() => rmSync(dir, { recursive: true, force: true }))
  const tlsArgs = [
    '--tls-cert-file',
    tlsFile('server.pem'),
    '--tls-key-file',
    tlsFile('server.key'),
    '--tls-ca-cert-file',
    tlsFile('authority.pem'),
  ]
  const args = ['--tls-port', `${tlsPort}`, '--tls-auth-clients', 'no', ...tlsArgs, '--unixsocket', path]
  const redis = useRedis({ args, password: PASSWORD })
  const user = ['on', `>${PASSWORD}`, '~*', '&*', '+@all']
  beforeEach(async () => void (await redis.command('ACL', 'SETUSER', 'ann', 'reset', ...user)))

  const variants = [
    createVariant('with a username, RESP2 and a client name', () => ({
      ...{ username: 'ann', password: PASSWORD, RESP: 2, name: 'night' },
      socket: { host, port: redis.port },
    })),
    createVariant('over TLS', () => ({ username: 'ann', password: PASSWORD, socket: { host, port: tlsPort, tls: true, ca } })),
    createVariant('over a Unix socket', () => ({ password: PASSWORD, socket: { path } })),
    createVariant('with a credentialsProvider', () => ({
      credentialsProvider: { type: 'async-credentials-provider', credentials: async () => ({ password: PASSWORD }) },
      socket: { host, port: redis.port },
    })),
  ]
  testClients(variants, { getAddress: () => undefined, command: (...command) => redis.command(...command) })

  test.each([{ port: () => redis.port }, { port: () => tlsPort, tls: true, ca }])(
    'connects to a host’s second address when the first is unreachable: %o',
    async ({ port, ...options }) => {
      const addresses = ['127.0.0.77', host].map((address) => ({ address, family: 4 }))
      const lookup = (_: string, __: object, done: (error: null, addresses: object[]) => void) => done(null, addresses)
      // Test servers listen on a single address.
      const socket = { host: 'two.example', port: port(), autoSelectFamily: true, lookup, servername: 'localhost', ...options }
      const client = new BuiltinClient({ options: { password: PASSWORD, socket }, label: 'two.example' })
      onTestFinished(() => client.close())
      await client.whenOpen()
      expect(await client.command(['PING'])).toBe('PONG')
    },
  )
})

describe('a server that supports only RESP2', () => {
  const redis = useRedis({ args: ['--rename-command', 'HELLO', ''], password: PASSWORD })
  const variants = [createVariant('with a password', () => ({ password: PASSWORD, database: 0, socket: { host, port: redis.port } }))]
  testClients(variants, { getAddress: () => undefined, command: (...command) => redis.command(...command) })
})
