import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres-3-4-9'
import { expect, test } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../../../src/index.js'
import { isPostgresClient } from '../../../../../src/store/postgres/drivers/drivers.js'
import { expectOptionError } from '../../../../support/option-error.js'

// Nothing connects, because no lock is requested.

const url = 'postgres://app:secret@127.0.0.1:1/shop'
const STEP = 'postgres: { driver: postgres }'
const sql = postgres(url)

function expectRefusal(options: LocksmithOptions, text: string): void {
  const error = expectOptionError(() => createLocksmith(options))
  expect(error).toMatchObject({ option: 'postgres.driver', message: expect.stringContaining(text) })
  expect(error.message).not.toContain('secret')
}

test('a client whose major version is not installed requires the option', async () => {
  const client = postgres3(url)
  expect(isPostgresClient(client)).toBe(true)
  expectRefusal({ client }, STEP)
  await createLocksmith({ client, postgres: { driver: postgres3 } }).close()
})

test.each<[string, unknown]>([
  ['another major version', postgres3],
  ['the instance', sql],
  ['a function that returns the instance', () => sql],
  ['the module', { default: postgres }],
  ['a class of pg', pg.Pool],
  ['a URL', url],
  ['null', null],
])('refuses %s as the driver', (_, driver) => {
  expectRefusal({ client: sql, postgres: { driver: driver as never } }, STEP)
})

test.each<[string, LocksmithOptions]>([
  ['a URL', { url }],
  ['a URL and renewInThread', { url, renewInThread: true }],
  ['a pg Pool', { client: new pg.Pool({ connectionString: url }) }],
])('refuses the option with %s', (_, options) => {
  expectRefusal({ ...options, postgres: { driver: postgres } }, 'requires a postgres.js instance as client')
})

test('the type of the option excludes an instance', () => {
  // @ts-expect-error
  expectRefusal({ client: sql, postgres: { driver: sql } }, STEP)
})
