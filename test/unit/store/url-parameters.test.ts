import { inspect } from 'node:util'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { parseMysqlUrl } from '../../../src/store/mysql/url.js'
import { processWarnings } from '../../../src/warnings.js'
import { expectOptionError } from '../../support/option-error.js'

beforeEach(() => {
  for (const name of ['PGHOST', 'PGPORT', 'PGDATABASE', 'PGSSLMODE']) vi.stubEnv(name, undefined)
  return () => void vi.unstubAllEnvs()
})

/** Validates the URL without connecting. */
function getWarnings(url: string): string[] {
  const warnings: string[] = []
  resolveLocksmithOptions(ALL_STORES, { url, onWarning: ({ code, message }) => warnings.push(`${code}: ${message}`) })
  return warnings
}

function expectRejected(url: string, reason: string): void {
  const error = expectOptionError(() => getWarnings(url))
  expect(error.message).toContain(reason)
  expect(inspect(error)).not.toContain('secret')
}

describe.each([
  ['mysql://app:secret@db/shop', '?reconnect=true', 'ssl-mode=VERIFY_IDENTITY', 'socket=/run/db'],
  ['postgres://app:secret@db/shop', '?schema=public', 'sslmode=verify-full', 'port=5433'],
  ['mongodb://app:secret@db/shop', '?w=majority', 'tls=true', 'dbName=shop'],
  ['redis://db/1', '?password=secret', 'tls=true', 'db=1'],
])('%s', (base, query, tls, location) => {
  test.each([tls, location])('accepts %s only after the right separator', (parameter) => {
    expect(getWarnings(`${base}${query}&${parameter}`)).toEqual([])
    for (const separator of ['?', ';', ',', ' ']) expectRejected(base + query + separator + parameter, 'wrong separator')
    for (const start of ['&', ';', '??', '#', `${query}#a&`, `${query}&amp;`, `${query}&?`]) expectRejected(base + start + parameter, 'url')
  })
})

test.each([
  ['app@/shop?unix_socket=/run/db', { socketPath: '/run/db' }],
  ['localhost/shop?localSocket=/run/db', { socketPath: '/run/db' }],
  ['localhost/shop?socketPath=/run/db&socket=', { socketPath: '/run/db' }],
  ['localhost/shop?host=/run/db', { socketPath: '/run/db' }],
  ['app@/shop?host=db&port=3307', { host: 'db', port: 3307 }],
  ['db/shop?Port=3307', { host: 'db', port: 3307 }],
  ['db?database=shop', { database: 'shop' }],
  ['127.0.0.1:3307/shop?host=localhost&port=3307&db=shop&schema=public', { host: '127.0.0.1', port: 3307, database: 'shop' }],
  ['app@/shop?host=&unix_socket=', { host: 'localhost', port: 3306, socketPath: undefined }],
])('mysql://%s selects %j', (rest, location) => {
  expect(parseMysqlUrl(`mysql://${rest}`, processWarnings)).toMatchObject(location)
})

test.each([
  ['mysql://app:secret@db/shop?host=other', 'two different values for the host'],
  ['mysql://app:secret@db:3306/shop?port=3307', 'two different values for the port'],
  ['mysql://app:secret@db/shop?dbname=other', 'two different values for the database'],
  ['mysql://app:secret@db/shop?port=secret', 'must have a port'],
  ['mysql://app:secret@/shop?read_default_file=my.cnf', 'unsupported parameter read_default_file'],
  ['mysql://app:secret@db/shop?ssl-mode=REQUIRED&a=b;sslaccept=strict', 'wrong separator'],
  ['postgres://app:secret@/shop?hostaddr=192.0.2.1', 'unsupported parameter hostaddr'],
  ['postgres://app:secret@/shop?unix_sock=/run/db', 'unsupported parameter unix_sock'],
  ['postgres:///shop?service=main', 'unsupported parameter service'],
  ['postgres://app:secret@db?dbname=shop', 'unsupported parameter dbname'],
  ['postgres://app:secret@db/shop?application_name=api;sslmode=require', 'wrong separator'],
  ['mongodb://app:secret@db/shop?dbName=other', 'two different values for the database'],
  ['mongodb+srv://app:secret@db/shop?tls=false&w=1?tls=true', 'wrong separator'],
  ['redis://db?host=other', 'unknown parameter'],
])('rejects %s', expectRejected)

test.each([
  'mysql://db/shop?a=b?c=d',
  'mysql://db/shop?a=b?useSSL=false',
  'mysql://app:a?ssl=true;port=1@db/shop',
  'mysql://db/shop?password=a;ssl%3Dtrue',
  'postgres://db/shop?sslmode=verify-full&a=b?sslmode=verify-full',
  'postgres://db/shop?sslmode=verify-full&sslaccept=strict',
  'postgres://db/shop?application_name=api;host=web1&options=-c search_path=app',
  'postgres://db/shop?dbname=shop&host=other&port=1',
  'postgres://app@/?dbname=app&hostaddr=127.0.0.1',
  'mongodb://db/?dbName=shop',
  'mongodb+srv://db/shop?appName=api?ssl=true',
])('accepts %s, in which nothing of consequence is dropped', (url) => {
  expect(getWarnings(url)).toEqual([])
})

test.each([
  ['mysql://db/shop', 'read_default_file', 'my.cnf'],
  ['postgres://db/shop', 'hostaddr', '192.0.2.1'],
  ['postgres://db/shop', 'sslaccept', 'strict'],
  ['postgres://db/shop', 'sslMode', 'require'],
])('%s warns about %s', (base, name, value) => {
  expect(getWarnings(`${base}?${name}=${value}`)).toEqual([expect.stringContaining(`NO_EFFECT: The parameter ${name} `)])
})
