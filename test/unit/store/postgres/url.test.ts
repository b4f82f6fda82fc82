import pg from 'pg'
import { expect, test } from 'vitest'
import { normalizePostgresUrl } from '../../../../src/store/postgres/url.js'

/** Returns the connection parameters that the driver derives from a connection string. */
function parse(connectionString: string) {
  const { host, port, user, password, database } = new pg.Client({ connectionString })
  return { host, port, user, password, database }
}

test.each([
  'postgres://db:5432/shop?user=app@project',
  'postgres://[::1]:5432/shop?user=app@project',
  'postgres://app:secret@db/shop?application_name=api@v2',
  'postgres://app:secret@db?application_name=api@v2:80/a',
  'postgres://app:secret@db/shop?password=a@b/c&user=me@home',
  'postgres://app:secret@db:5432/my@shop',
  'postgres://app:secret@db/shop#me@home',
  'postgres://app@server:secret@db/shop',
  'postgres://app:a@b%21@db/shop',
  'postgres://app:a:b%40c@db/shop',
  'postgres://app:a+b:c@db/shop?options=-c search_path=app',
  'postgres://app:@db/shop',
  'postgres://app:secret@/shop?host=/cloudsql/project:region:db',
  'postgres://app:secret@/shop?host=/run/db@main/sockets',
  'postgres://app@/shop?host=/run/postgresql',
  'postgres://app:secret@%2Frun%2Fpostgresql/shop',
  'postgresql:///shop?host=/run/postgresql',
])('interprets %s as the driver does', (url) => {
  expect(parse(normalizePostgresUrl('url', url))).toEqual(parse(url))
})

test.each([
  'a@b',
  'a:b',
  'a/b',
  'a#b',
  'a?b',
  'a?b=c',
  'a%b',
  '%ab',
  'a/%41',
  'p@:/#%?w',
  'p@ss/word',
  'p@ss#word',
  '/abc',
  '123?a',
  'päß wörd',
])('accepts the password %s without percent-encoding', (password) => {
  const url = normalizePostgresUrl('url', `postgres://app:${password}@db:5433/shop?application_name=api`)
  expect(parse(url)).toEqual({ host: 'db', port: 5433, user: 'app', password, database: 'shop' })
})

test.each([
  'postgres://app:a/secret@db/shop?application_name=api@v2',
  'postgres://app:a/secret@db/my@shop',
  'postgres://app:secret@db:99999/shop?application_name=api@v2',
  'postgres://app:secret@one:5432,two:5432?application_name=api@v2',
  'postgres://app:secret@db:99999/shop',
])('rejects %s without revealing the password', (url) => {
  expect(() => normalizePostgresUrl('url', url)).toThrow(
    expect.objectContaining({ code: 'LOCK_OPTION', message: expect.not.stringMatching(/secret/) }),
  )
})
