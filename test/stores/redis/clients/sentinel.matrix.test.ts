// Repeats test/stores/redis/clients/conformance.ci.test.ts with Sentinel clients.

import { expect, test } from 'vitest'
import { testClients } from '../../../support/clients/client-cases.js'
import { SENTINEL_LIBRARIES } from '../../../support/clients/libraries.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { until } from '../../../support/util/until.js'

/** Runs the client adapter contract on every library that supports Sentinel, and checks that each follows a failover. */

// No server fails before the last test.
const replicas = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })

testClients(SENTINEL_LIBRARIES, { getAddress: () => replicas.set, command })

/** Runs a command on the primary. CLIENT KILL skips the sentinels' connections, because losing them would trigger a failover. */
async function command(...args: string[]): Promise<unknown> {
  const primary = await replicas.set.primary()
  const [name, kind, , type] = args
  if (name !== 'CLIENT' || kind !== 'KILL') return primary.command(...args)
  const list = String(await primary.command('CLIENT', 'LIST', 'TYPE', type ?? ''))
  const clients = [...list.matchAll(/^id=(\d+) .*? name=(\S*)/gm)].filter(([, , clientName]) => !clientName?.startsWith('sentinel-'))
  return Promise.all(clients.map(([, id]) => primary.command('CLIENT', 'KILL', 'ID', id ?? '', 'SKIPME', 'yes')))
}

test('commands and subscriptions of all libraries follow a failover', async () => {
  const connections = await Promise.all(
    SENTINEL_LIBRARIES.map(async ({ name, connect }) => ({ name, ...(await connect(replicas.set)), received: [] as string[] })),
  )
  try {
    for (const { client, received } of connections) {
      await until(() => client.isUp)
      // This flag makes held locks `unknown` as soon as the connection is lost.
      expect(client.followsPrimary).toBe(true)
      await client.subscribe('c', { message: (text) => received.push(text), restored: () => received.push('restored') })
    }
    const primary = await replicas.set.failover()
    const waitForFailover = async ({ name, client, received }: (typeof connections)[number]) => {
      const description = `${name} follows the failover`
      await until(
        () =>
          client.command(['SET', name, 'x']).then(
            async () => (await primary.command('GET', name)) === 'x',
            () => false,
          ),
        { description, timeoutMs: 10_000 },
      )
      await until(() => received.includes('restored'), { description })
    }
    await Promise.all(connections.map(waitForFailover))
    expect(await primary.command('PUBLISH', 'c', 'moved')).toBe(connections.length)
    await until(() => connections.every(({ received }) => received.includes('moved')))
  } finally {
    for (const { client, dispose } of connections) {
      await client.close()
      await dispose()
    }
  }
})
