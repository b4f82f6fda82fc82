/** Cases: what happens when connections are lost, and when the adapter is closed. */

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
  'a lost connection comes back, and both are told': async (scene) => {
    const { client } = scene
    const heard: string[] = []
    const stop = client.watch({
      up: () => heard.push(`up ${client.isUp}`),
      down: (error) => heard.push(`down ${client.isUp} ${error instanceof ClientError}`),
    })
    await forceConnectionLoss(scene)
    await waitUntil('the client is up again', () => heard.includes('up true'))
    assert.equal(heard[0], 'down false true')
    assert.equal(await client.command(['PING']), 'PONG')
    stop()
    const before = heard.length
    await scene.killConnections()
    await waitUntilResponsive(client)
    assert.equal(heard.length, before, 'who stopped watching hears nothing')
  },

  'while the connection is down a command rejects at once': async (scene) => {
    const { client } = scene
    const rejected = new Promise<unknown>((resolve) => {
      client.watch({ up: () => {}, down: () => resolve(client.command(['SET', 'late', '1'], 'late').catch((error: unknown) => error)) })
    })
    await forceConnectionLoss(scene)
    const error = await withDeadline('the rejection', rejected)
    assert.ok(error instanceof ClientError && error.code === 'CONNECTION', String(error))
    await waitUntilResponsive(client)
    assert.equal(await client.command(['GET', 'late'], 'late'), null, 'it must not be carried out later')
  },
}

export const createConnectionCases = (resends: boolean): ClientCases => ({
  ...connectionLossCases,

  [resends ? 'a command whose reply was lost is sent again' : 'a command whose reply was lost rejects']: async (scene) => {
    const { client } = scene
    // The server does not answer before the connection ends.
    const { reply } = await sendBlockingCommand(scene)
    await scene.killConnections()
    if (!resends) await assertClientError(reply, 'CONNECTION')
    await waitUntilResponsive(client, resends)
    await scene.command('RPUSH', 'list', 'item')
    if (resends) assert.deepEqual(await withDeadline('the reply', reply), ['list', 'item'])
    else assert.equal(await scene.command('LLEN', 'list'), 1)
  },

  'after close() commands reject, and the owner goes on': async ({ client, ownerPing, countListeners }) => {
    const heard: string[] = []
    client.watch({ up: () => heard.push('up'), down: () => heard.push('down') })
    await client.close()
    await client.close()
    assert.equal(client.isUp, false)
    await assertClientError(client.command(['PING']), 'CLOSED')
    await assertClientError(client.subscribe('channel', noopListener), client.wake === 'none' ? 'CONNECTION' : 'CLOSED')
    if (ownerPing) assert.equal(await ownerPing(), 'PONG')
    if (countListeners) assert.equal(countListeners(), 0)
    assert.deepEqual(heard, [])
  },

  'nothing is printed and nothing is left unhandled': async (scene) => {
    const { client } = scene
    const noises = await noisesOf(async () => {
      if (client.wake !== 'none') await client.subscribe('channel', noopListener)
      await client.command(['NO-SUCH-COMMAND']).catch(() => {})
      client.keepProcessAlive(true)
      await scene.killConnections()
      await waitUntilResponsive(client)
      client.keepProcessAlive(false)
      await client.close()
      // Late errors would appear now.
      await sleep(50)
    })
    assert.deepEqual(noises, [])
  },
})

/** Everything that is printed, and all unhandled rejections, while `work` runs. */
async function noisesOf(work: () => Promise<void>): Promise<string[]> {
  const noises: string[] = []
  const writes = [process.stdout.write, process.stderr.write] as const
  const record = (chunk: unknown): boolean => noises.push(String(chunk)) > 0
  const onUnhandled = (reason: unknown): void => void noises.push(`unhandled: ${inspect(reason)}`)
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
  return noises
}
