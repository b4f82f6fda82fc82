/** A message may repeat a rejected value or name the store, but has no secret parameter. Nothing here connects. */

import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { getStoreLabel } from '../../src/labels.js'

function getError(options: object): string {
  try {
    void createLocksmith(options).close()
  } catch (error) {
    return inspect(error)
  }
  throw new Error('the options were accepted')
}

test.each([
  'host=db sslpassword=sesame',
  'host=db password = sesame',
  'Server=db;Uid=app;Pwd=sesame',
  'cache:6380,password=sesame',
  'jdbc:mysql://db/app;password=sesame',
  'postgres://db/app?sslpassword=sesame',
  'mysql://db/app?ssl={"passphrase":"sesame"}',
  'mongodb://db/?authMechanismProperties=AWS_SESSION_TOKEN:sesame',
])('%s in the place of another option', (value) => {
  expect(getError({ url: 'file:unused', ttlMs: value })).not.toContain('sesame')
})

test('a file: URL with a host', () => {
  expect(getError({ url: 'file://db/app;password=sesame' })).not.toContain('sesame')
})

test("MySQL's TLS options, if they are not valid JSON", async ({ onTestFinished }) => {
  const locksmith = createLocksmith({ url: 'mysql://app@127.0.0.1:1/app?ssl={"passphrase":"sesame"' })
  onTestFinished(() => locksmith.close())
  const text = inspect(await locksmith.query().catch((error) => error), { depth: 9 })
  expect(text).toContain('not valid JSON')
  expect(text).not.toContain('sesame')
})

test("a parameter that has become part of the database's name", () => {
  const locksmith = { toJSON: () => ({ store: 'MongoDB', servers: ['db'], database: 'app;password=sesame', prefix: 'a:' }) }
  expect(getStoreLabel(locksmith)).toBe('MongoDB db, database app;password=***, prefix "a:"')
})

test.each(['mysql', 'mongodb'])("the JSON of a locksmith, if the parameter is in the database's name of a %s URL", async (scheme) => {
  await using locksmith = createLocksmith({ url: `${scheme}://127.0.0.1:1/app;password=sesame`, onWarning: () => {} })
  expect(JSON.parse(JSON.stringify(locksmith))).toMatchObject({ database: 'app;password=***' })
  expect(inspect(locksmith)).not.toContain('sesame')
})

test("the JSON of a locksmith keeps the number of Redis' database", async () => {
  await using locksmith = createLocksmith({ url: 'redis://127.0.0.1:1/2' })
  expect(JSON.parse(JSON.stringify(locksmith))).toMatchObject({ database: 2 })
})
