/** The TCP keepalive of a guarded transaction, by which the server notices that the holder's host has died. */

import pg from 'pg'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { usePostgres } from '../../../support/servers/postgres.js'

const postgres = usePostgres()
const createLocksmith = useLocksmiths(postgres)

beforeAll(async () => {
  if (postgres.port !== 0) await postgres.run('CREATE ROLE guarding')
})

/** Connects as a role that has only the privileges of the manual. */
async function connect(): Promise<pg.Client> {
  const client = new pg.Client(postgres.url)
  await client.connect()
  onTestFinished(() => client.end())
  await client.query('GRANT USAGE ON SCHEMA halocksmith TO guarding; GRANT SELECT, UPDATE ON halocksmith.halocksmith TO guarding')
  await client.query('SET ROLE guarding')
  return client
}

/** The server reports the values that its socket has. */
async function readKeepalive(client: pg.Client): Promise<number[]> {
  const { rows } = await client.query(`SELECT current_setting('tcp_keepalives_' || suffix)::int AS value
    FROM unnest(ARRAY['idle', 'interval', 'count']) AS suffix`)
  return rows.map(({ value }) => value)
}

test.each(['COMMIT', 'ROLLBACK'])('the server gives up on a silent host after 30 seconds, until %s', async (end) => {
  await using lock = await createLocksmith().acquire('stock')
  const client = await connect()
  await client.query('SET tcp_keepalives_idle = 7200; SET tcp_keepalives_interval = 75; SET tcp_keepalives_count = 9')

  await client.query('BEGIN')
  await guard(lock, client)
  expect(await readKeepalive(client)).toEqual([15, 5, 3])

  await client.query(end)
  expect(await readKeepalive(client)).toEqual([7200, 75, 9])
})

test('a stricter setting remains, and the defaults of the system return', async () => {
  await using lock = await createLocksmith().acquire('stock')
  const client = await connect()
  await client.query('SET tcp_keepalives_idle = 4')
  const before = await readKeepalive(client)

  await client.query('BEGIN')
  await guard(lock, client)
  expect((await readKeepalive(client))[0]).toBe(4)

  await client.query('COMMIT')
  expect(await readKeepalive(client)).toEqual(before)
})

test('a role that may not call set_config() gets the statement that allows it', async () => {
  await using lock = await createLocksmith().acquire('stock')
  const client = await connect()
  await postgres.run('REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC')
  onTestFinished(async () => void (await postgres.run('GRANT EXECUTE ON FUNCTION set_config TO PUBLIC')))

  await client.query('BEGIN')
  const { message } = await getRejection(guard(lock, client))
  await client.query('ROLLBACK')
  await postgres.run(`${/GRANT .* TO/.exec(message)?.[0]} guarding`)

  await client.query('BEGIN')
  await expect(guard(lock, client)).resolves.toBeUndefined()
  await client.query('COMMIT')
})
