/** Client adapter conformance cases for lost connections and for `close()`. */

import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { ClientError } from '../../../../store/redis/clients/index.js'
import {
  assertClientError,
  type ClientCases,
  forceConnectionLoss,
  noopListener,
  sendBlockingCommand,
  sleep,
  waitUntil,
  waitUntilResponsive,
  withDeadline,
} from '../fixture.js'

export const connectionLossCases: ClientCases = {
  'reconnects after a lost connection, and reports down and then up': async (fixture) => {
    const { client } = fixture
    const events: string[] = []
    const unwatch = client.watch({
      up: () => events.push(`up ${client.isUp}`),
      down: (error) => events.push(`down ${client.isUp} ${error instanceof ClientError}`),
    })
    await forceConnectionLoss(fixture)
    await waitUntil('the client is up again', () => events.includes('up true'))
    assert.equal(events[0], 'down false true')
    assert.equal(await client.command(['PING']), 'PONG')
    unwatch()
    const before = events.length
    await fixture.killConnections()
    await waitUntilResponsive(client)
    assert.equal(events.length, before, 'a removed listener must not be called')
  },

  'rejects a command immediately while disconnected': async (fixture) => {
    const { client } = fixture
    const rejected = new Promise<unknown>((resolve) => {
      client.watch({ up: () => {}, down: () => resolve(client.command(['SET', 'late', '1'], 'late').catch((error: unknown) => error)) })
    })
    await forceConnectionLoss(fixture)
    const error = await withDeadline('the rejection', rejected)
    assert.ok(error instanceof ClientError && error.code === 'CONNECTION', String(error))
    await waitUntilResponsive(client)
    assert.equal(await client.command(['GET', 'late'], 'late'), null, 'a rejected command must not be executed later')
  },
}

export const createConnectionCases = (resends: boolean): ClientCases => ({
  ...connectionLossCases,

  [resends ? 'resends a command whose reply was lost' : 'rejects a command whose reply was lost']: async (fixture) => {
    const { client } = fixture
    // The server does not reply before the connection is killed.
    const { reply } = await sendBlockingCommand(fixture)
    await fixture.killConnections()
    if (!resends) await assertClientError(reply, 'CONNECTION')
    await waitUntilResponsive(client, resends)
    await fixture.command('RPUSH', 'list', 'item')
    if (resends) assert.deepEqual(await withDeadline('the reply', reply), ['list', 'item'])
    else assert.equal(await fixture.command('LLEN', 'list'), 1)
  },

  'rejects commands after close() and leaves the library client open': async ({ client, ownerPing, countListeners }) => {
    const events: string[] = []
    client.watch({ up: () => events.push('up'), down: () => events.push('down') })
    await client.close()
    await client.close()
    assert.equal(client.isUp, false)
    await assertClientError(client.command(['PING']), 'CLOSED')
    await assertClientError(client.subscribe('channel', noopListener), client.wake === 'none' ? 'CONNECTION' : 'CLOSED')
    if (ownerPing) assert.equal(await ownerPing(), 'PONG')
    if (countListeners) assert.equal(countListeners(), 0)
    assert.deepEqual(events, [])
  },

  'prints nothing and causes no unhandled rejections': async (fixture) => {
    const { client } = fixture
    const output = await captureOutput(async () => {
      if (client.wake !== 'none') await client.subscribe('channel', noopListener)
      await client.command(['NO-SUCH-COMMAND']).catch(() => {})
      client.keepProcessAlive(true)
      await fixture.killConnections()
      await waitUntilResponsive(client)
      client.keepProcessAlive(false)
      await client.close()
      // Give late errors time to surface.
      await sleep(50)
    })
    assert.deepEqual(output, [])
  },
})

/** Returns everything written to stdout and stderr, and all unhandled rejections, while `work` runs. */
async function captureOutput(work: () => Promise<void>): Promise<string[]> {
  const output: string[] = []
  const writes = [process.stdout.write, process.stderr.write] as const
  const record = (chunk: unknown): boolean => output.push(String(chunk)) > 0
  const onUnhandled = (reason: unknown): void => void output.push(`unhandled: ${inspect(reason)}`)
  process.stdout.write = record
  process.stderr.write = record
  process.on('unhandledRejection', onUnhandled)
  try {
    await work()
  } finally {
    process.stdout.write = writes[0]
    process.stderr.write = writes[1]
    process.off('unhandledRejection', onUnhandled)
  }
  return output
}
