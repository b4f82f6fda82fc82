/** Cases: the owner of a client selects another database, and locks stay in the first. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import type { RedisClient } from '../../../../store/redis/clients/index.js'
import { type ClientCases, type ClientFixture, waitUntilResponsive } from '../fixture.js'

const APPEND = "return redis.call('APPEND', KEYS[1], ARGV[1])"
const READ_IN = "redis.call('SELECT', ARGV[1]) return redis.call('GET', KEYS[1])"

/** Runs a script by its hash, or by its text if the server does not know it, like the store. */
async function append(client: RedisClient, text: string): Promise<void> {
  const rest = ['1', 'key', text]
  const known = client.command(['EVALSHA', createHash('sha1').update(APPEND).digest('hex'), ...rest], 'key')
  await known.catch(() => client.command(['EVAL', APPEND, ...rest], 'key'))
}

const readIn = ({ command }: ClientFixture, database: number): Promise<unknown> => command('EVAL', READ_IN, '1', 'key', String(database))

export const databaseCases: ClientCases = {
  'what locks need stays in one database, whatever its owner selects': async (scene) => {
    const { client } = scene
    assert.ok(client.pinDatabase, 'it has no keepDatabase()')
    await scene.select(5)
    client.pinDatabase()
    // Several in one turn of the event loop.
    await Promise.all(['1', '2', '3'].map((text) => append(client, text)))
    assert.equal(String(await readIn(scene, 5)).length, 3)
    for (const database of [6, 0]) {
      await scene.select(database)
      await append(client, 'x')
      assert.equal(await readIn(scene, database), null, 'it went along with its owner')
      assert.equal(await client.command(['TYPE', 'key'], 'key'), 'string')
      assert.deepEqual(await client.command(['SCAN', '0', 'MATCH', 'ke*', 'COUNT', '1000']), ['0', ['key']])
    }
    await scene.killConnections()
    await waitUntilResponsive(client)
    await append(client, 'x')
    assert.equal(String(await readIn(scene, 5)).length, 6)
  },
}
