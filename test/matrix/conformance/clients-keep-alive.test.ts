import { existsSync, readFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { freePort } from '../../../scripts/redis-server.mjs'
import { createOwnedClient } from '../../../src/store/redis/clients/own/client.js'
import { LIBRARIES } from '../../support/clients/libraries.js'
import { useRedis } from '../../support/servers/redis.js'
import { tlsFile } from '../../support/servers/tls.js'
import { until } from '../../support/util/until.js'

/** Connections on which nothing is said are kept alive by the system, so that nothing on the way forgets them. */

const tlsPort = await freePort()
const files = [
  '--tls-cert-file',
  tlsFile('server.pem'),
  '--tls-key-file',
  tlsFile('server.key'),
  '--tls-ca-cert-file',
  tlsFile('authority.pem'),
]
const redis = useRedis({ args: ['--tls-port', `${tlsPort}`, '--tls-auth-clients', 'no', ...files] })

const closing: (() => unknown)[] = []
afterEach(async () => {
  for (const close of closing.splice(0)) await close()
})

// Where Linux tells of each connection which timer it has, and when that is due.
const CONNECTIONS = '/proc/net/tcp'
beforeEach(({ skip }) => {
  if (!existsSync(CONNECTIONS)) skip('not applicable: the system does not tell')
})

/** Of the connections to a port: the seconds until the system sees to them, or undefined where it does not. */
function kept(port: number): (number | undefined)[] {
  const to = `:${port.toString(16).toUpperCase().padStart(4, '0')}`
  const lines = readFileSync(CONNECTIONS, 'utf8').split('\n')
  const fields = lines.map((line) => line.trim().split(/\s+/)).filter(([, , remote, state]) => remote?.endsWith(to) && state === '01')
  return fields.map(([, , , , , timer = '']) => (timer.startsWith('02:') ? Number.parseInt(timer.slice(3), 16) / 100 : undefined))
}

const areKept = (port: number, count: number) =>
  until(() => kept(port).filter((seconds) => seconds !== undefined && seconds <= 30).length === count, { what: `${count} are kept alive` })

describe('the connection for messages', () => {
  // GLIDE's is asked every second.
  const others = LIBRARIES.filter(({ skip, silent, wake }) => !skip && !silent && wake !== 'none')

  test.each(others)('$name', async ({ name, connect }) => {
    const { client, dispose } = await connect(redis.port)
    closing.push(() => client.close(), dispose)
    await until(() => client.isUp)
    const before = kept(redis.port).filter((seconds) => seconds !== undefined && seconds <= 30).length
    await client.subscribe('c', { message: () => {}, restored: () => {} })
    // Ours has commands and messages on one.
    await areKept(redis.port, before + (name === 'our own connection' ? 0 : 1))
  })
})

test('our own connection over TLS, and one that its owner does not want to be kept alive', async () => {
  const ca = readFileSync(tlsFile('authority.pem'), 'utf8')
  const open = async (socket: object) => {
    const client = createOwnedClient({ options: { socket: { host: '127.0.0.1', ...socket } }, describe: 'redis' })
    closing.push(() => client.close())
    await client.opened()
  }
  await open({ port: tlsPort, tls: true, ca })
  await areKept(tlsPort, 1)
  await open({ port: redis.port, keepAlive: false })
  // How many there are is not certain: the system's list is not of one moment.
  expect(new Set(kept(redis.port))).toEqual(new Set([undefined]))
})
