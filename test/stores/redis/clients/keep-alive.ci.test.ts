import { existsSync, readFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { freePort } from '../../../../scripts/servers/redis-server.mjs'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import { LIBRARIES } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'
import { tlsFile } from '../../../support/servers/tls.js'
import { until } from '../../../support/util/until.js'

/** Idle connections use TCP keep-alive, so that firewalls and load balancers do not drop them. */

const tlsPort = await freePort()
const tlsArgs = [
  '--tls-cert-file',
  tlsFile('server.pem'),
  '--tls-key-file',
  tlsFile('server.key'),
  '--tls-ca-cert-file',
  tlsFile('authority.pem'),
]
const redis = useRedis({ args: ['--tls-port', `${tlsPort}`, '--tls-auth-clients', 'no', ...tlsArgs] })

const cleanups: (() => unknown)[] = []
afterEach(async () => {
  for (const close of cleanups.splice(0)) await close()
})

// Linux lists each connection's active timer and its expiry here.
const TCP_TABLE = '/proc/net/tcp'
beforeEach(({ skip }) => {
  if (!existsSync(TCP_TABLE)) skip('not applicable: needs /proc/net/tcp')
})

/** For each connection to the port: the seconds until its next keep-alive probe, or undefined if keep-alive is off. */
function getKeepAliveTimers(port: number): (number | undefined)[] {
  const portSuffix = `:${port.toString(16).toUpperCase().padStart(4, '0')}`
  const lines = readFileSync(TCP_TABLE, 'utf8').split('\n')
  const fields = lines
    .map((line) => line.trim().split(/\s+/))
    .filter(([, , remote, state]) => remote?.endsWith(portSuffix) && state === '01')
  return fields.map(([, , , , , timer = '']) => (timer.startsWith('02:') ? Number.parseInt(timer.slice(3), 16) / 100 : undefined))
}

const waitForKeepAlive = (port: number, count: number) =>
  until(() => getKeepAliveTimers(port).filter((seconds) => seconds !== undefined && seconds <= 30).length === count, {
    description: `${count} connections use keep-alive`,
  })

describe("halocksmith's connections use keep-alive", () => {
  // GLIDE's connection is polled every second instead.
  test.each(LIBRARIES.filter(({ skip, silent }) => !skip && !silent))('$name', async ({ name, clientId, connect }) => {
    const connected = await connect(redis.port)
    // The application's own connection may use it too.
    const before = clientId === undefined ? 0 : getKeepAliveTimers(redis.port).filter((seconds) => (seconds ?? Infinity) <= 30).length
    const { client } = connected
    cleanups.push(() => client.close(), connected.dispose)
    await client.subscribe('c', { message: () => {}, restored: () => {} })
    // With RESP3, one connection serves both commands and subscriptions.
    await waitForKeepAlive(redis.port, before + (name.endsWith('RESP2') ? 2 : 1))
  })
})

test('the built-in client uses keep-alive over TLS, but not with keepAlive: false', async () => {
  const ca = readFileSync(tlsFile('authority.pem'), 'utf8')
  const open = async (socket: object) => {
    const client = new BuiltinClient({ options: { socket: { host: '127.0.0.1', ...socket } }, label: 'redis' })
    cleanups.push(() => client.close())
    await client.whenOpen()
  }
  await open({ port: tlsPort, tls: true, ca })
  await waitForKeepAlive(tlsPort, 1)
  await open({ port: redis.port, keepAlive: false })
  // The number of connections is not asserted, because /proc/net/tcp is not an atomic snapshot.
  expect(new Set(getKeepAliveTimers(redis.port))).toEqual(new Set([undefined]))
})
