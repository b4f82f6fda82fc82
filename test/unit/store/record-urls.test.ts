import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { parseMysqlUrl } from '../../../src/store/mysql/url.js'
import { expectOptionError } from '../../support/option-error.js'

test.each([
  [' "mysql://app:se@cr/et@db/shop" ', 'MySQL', ['db:3306']],
  ['MariaDB://app@localhost/shop?socket=/run/mysqld.sock', 'MySQL', ['/run/mysqld.sock']],
  ['mongodb://app:secret@a:1,[::1]:2/shop?appName=me@home', 'MongoDB', ['a:1', '[::1]:2']],
  ['mongodb+srv://app:se%40cret@cluster.example', 'MongoDB', ['cluster.example']],
])('%s selects %s, also in the renewal thread', (url, name, servers) => {
  const own = name === 'MySQL' ? { mysql: { table: 'other.locks' } } : { mongodb: { collection: 'locks' } }
  const { storeConfig, renewInThread } = resolveLocksmithOptions(ALL_STORES, { url, ...own, renewInThread: true })
  expect(storeConfig.provider.describe(storeConfig.settings)).toMatchObject({ servers })
  expect(structuredClone(renewInThread.storeConfig)).toMatchObject({ name, options: own })
})

test.each([
  [{ url: 'mysql://app:secret@db' }, 'must name a database'],
  [{ url: 'mysql://app:secret@db/shop?ssl-mode=yes' }, 'unsupported TLS parameter'],
  [{ url: 'mysql://app:secret@db/shop?sslidentity=a.p12' }, 'unsupported TLS parameter'],
  [{ url: 'mysql://app:secret@db/shop?ssl-ca=missing.pem' }, 'cannot be read'],
  [{ url: 'jdbc:mysql://db/shop?password=secret' }, 'for MySQL'],
  [{ url: 'mysql://db/shop', mysql: { table: 'a`; DROP' } }, 'mysql.table'],
  [{ url: 'mysql://db/shop', postgres: {} }, 'only to PostgreSQL'],
  [{ url: 'mongodb://app:a@secret@db/shop' }, 'Percent-encode'],
  [{ url: 'mongodb://app:a@secret/b@db/shop' }, 'Percent-encode'],
  [{ url: 'mongodb://app:secret/b@db/shop' }, 'Percent-encode'],
  [{ url: 'mongodb://db/shop', mongodb: { collection: '$cmd' } }, 'mongodb.collection'],
  [{ mongodb: {} }, 'only to MongoDB'],
])('rejects %j', (options, reason) => {
  const error = expectOptionError(() => resolveLocksmithOptions(ALL_STORES, options))
  expect(error.message).toContain(reason)
  expect(inspect(error)).not.toContain('secret')
})

test.each(['ssl-mode=PREFERRED', 'useSSL=true', 'ssl_mode=required&ssl=false', 'tls=skip-verify', 'ssl={}'])('%s enables TLS', (query) => {
  expect(parseMysqlUrl(`mysql://db/shop?${query}`)).toHaveProperty('ssl', expect.any(Object))
})

test('rejects TLS parameters that a profile of mysql2 would override', () => {
  const url = 'mysql://app@db/shop?ssl=Amazon%20RDS'
  expect(expectOptionError(() => parseMysqlUrl(`${url}&ssl-mode=VERIFY_IDENTITY`)).message).toContain('other TLS parameters. Remove them')
  expect(parseMysqlUrl(url)).toMatchObject({ ssl: 'Amazon RDS' })
})
