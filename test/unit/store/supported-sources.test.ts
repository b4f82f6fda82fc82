import pg from 'pg'
import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { expectOptionError } from '../../support/option-error.js'

test.each([
  'mongo://app:secret@127.0.0.1:1/app',
  'https://app:secret@127.0.0.1:1',
  'app:secret@tcp(127.0.0.1:1)/app',
  'LOCKS=mysql://127.0.0.1:1/app?password=secret',
  'Host=127.0.0.1;Password=secret',
])('the error for %s lists the schemes of all stores', (url) => {
  const { message } = expectOptionError(() => createLocksmith({ url }))
  expect(message).toContain('file:, postgres://, mysql://, mongodb://, redis:// or rediss://')
  expect(message).not.toContain('secret')
})

test.each([{ query() {} }, 1])('the error for the client %o lists the clients of all stores', (client) => {
  expect(() => createLocksmith({ client })).toThrow(/pg Pool.*mysql2.*MongoClient.*ioredis/)
})

test.each([
  ['await it', Promise.resolve(new pg.Pool())],
  ['pass its property pool', { pool: new pg.Pool() }],
  ['as the url option', 'mysql://127.0.0.1:1/app'],
])('the advice "%s" does not assume Redis', (advice, client) => {
  const { message } = expectOptionError(() => createLocksmith({ client }))
  expect(message).toContain(advice)
  expect(message).not.toMatch(/redis/i)
})
