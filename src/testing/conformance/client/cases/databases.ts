/** Client adapter conformance case for `pinDatabase()`: locks stay in their database when the application selects another. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import type { RedisClient } from '../../../../store/redis/clients/index.js'
import { type ClientCases, type ClientFixture, waitUntilResponsive } from '../fixture.js'

const APPEND = "return redis.call('APPEND', KEYS[1], ARGV[1])"
const READ_IN_DATABASE = "redis.call('SELECT', ARGV[1]) return redis.call('GET', KEYS[1])"

/** Appends to a key as the store runs scripts: with `EVALSHA`, falling back to `EVAL`. */
async function append(client: RedisClient, value: string): Promise<void> {
  const args = ['1', 'key', value]
  const bySha = client.command(['EVALSHA', createHash('sha1').update(APPEND).digest('hex'), ...args], 'key')
  await bySha.catch(() => client.command(['EVAL', APPEND, ...args], 'key'))
}

const readInDatabase = ({ command }: ClientFixture, database: number): Promise<unknown> =>
  command('EVAL', READ_IN_DATABASE, '1', 'key', String(database))

export const databaseCases: ClientCases = {
  'keeps scripts, SCAN and TYPE in the pinned database when the application selects another': async (fixture) => {
    const { client } = fixture
    assert.ok(client.pinDatabase, 'the adapter must implement pinDatabase()')
    await fixture.select(5)
    client.pinDatabase()
    // Send several scripts in the same event loop tick.
    await Promise.all(['1', '2', '3'].map((value) => append(client, value)))
    assert.equal(String(await readInDatabase(fixture, 5)).length, 3)
    for (const database of [6, 0]) {
      await fixture.select(database)
      await append(client, 'x')
      assert.equal(await readInDatabase(fixture, database), null, 'the script must not run in the selected database')
      assert.equal(await client.command(['TYPE', 'key'], 'key'), 'string')
      assert.deepEqual(await client.command(['SCAN', '0', 'MATCH', 'ke*', 'COUNT', '1000']), ['0', ['key']])
    }
    await fixture.killConnections()
    await waitUntilResponsive(client)
    await append(client, 'x')
    assert.equal(String(await readInDatabase(fixture, 5)).length, 6)
  },
}
