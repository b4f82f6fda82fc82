import { inspect } from 'node:util'
import pg from 'pg'
import postgres from 'postgres'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { parseMysqlUrl } from '../../../src/store/mysql/url.js'
import { expectOptionError } from '../../support/option-error.js'

beforeEach(() => {
  for (const name of ['PGHOST', 'PGPORT', 'PGDATABASE', 'PGSSLMODE', 'PGOPTIONS']) vi.stubEnv(name, undefined)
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
  expect(parseMysqlUrl(`mysql://${rest}`)).toMatchObject(location)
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
  'postgres://db/shop?application_name=api;host=web1&options=-c jit=off',
  'postgres://db/shop?dbname=shop&host=other&port=1',
  'postgres://app@/?dbname=app&hostaddr=127.0.0.1',
  'mongodb://db/?dbName=shop',
  'mongodb+srv://db/shop?appName=api?ssl=true',
])('accepts %s, in which nothing of consequence is dropped', (url) => {
  expect(getWarnings(url)).toEqual([])
})

const resolve = (options: LocksmithOptions) => resolveLocksmithOptions(ALL_STORES, options)

test.each([
  ['mysql://app:secret@localhost/shop', 'read_default_file', 'my.cnf'],
  ['mysql://app:secret@localhost/shop', 'cloudSqlInstance', 'project:region:db'],
  ['postgres://app:secret@db/shop', 'hostaddr', '192.0.2.1'],
  ['postgres://app:secret@localhost/shop', 'socket', '/run/db'],
])('%s is accepted only without %s, which may select another server', (base, name, value) => {
  expectRejected(`${base}?${name}=${value}`, `To keep the current locks, only remove ${name}`)
  expect(getWarnings(base)).toEqual([])
})

describe('a request for TLS that the driver ignores', () => {
  const base = 'postgres://app:secret@db/shop'
  const usesTls = (connectionString: string) => Boolean(new pg.Client({ connectionString }).ssl)

  test.each([
    'sslaccept=strict',
    'sslMode=require',
    'ssl-mode=require',
    'tls=true',
    'requiressl=1',
    'sslidentity=client.p12',
    'sslaccept=strict&sslmode=',
    'sslaccept=strict&sslnegotiation=postgres',
    'ssl=true&tls=true&ssl=0',
  ])('%s is rejected on PostgreSQL, and both remedies work', (query) => {
    const url = `${base}?${query}`
    expect(usesTls(url)).toBe(false)
    const forms = (text: string) => [
      { url: text },
      { client: new pg.Pool({ connectionString: text }) },
      { url: base, postgres: { listenUrl: text } },
      { client: postgres(base), postgres: { listenUrl: text } },
    ]

    for (const [index, options] of forms(url).entries()) {
      const error = expectOptionError(() => resolve(options))
      expect(inspect(error)).not.toContain('secret')
      const remedies = (error.message.match(/sslmode=[\w-]+/g) ?? []).map((parameter) => `${url}&${parameter}`)
      expect(remedies.map(usesTls)).toEqual([true, false])
      for (const remedy of remedies) resolve(forms(remedy)[index] as LocksmithOptions)
    }
  })

  test('is accepted if the pool or PGSSLMODE enables TLS', () => {
    const url = `${base}?sslaccept=strict`
    resolve({ client: new pg.Pool({ connectionString: url, ssl: true }) })
    vi.stubEnv('PGSSLMODE', 'verify-full')
    expect(getWarnings(url)).toEqual([])
    vi.stubEnv('PGSSLMODE', 'allow')
    expectRejected(url, 'does not use TLS')
  })

  test.each(['tlsCAFile=ca.pem', 'tlsCertificateKeyFile=key.pem'])('%s is rejected on MongoDB, and both remedies work', (query) => {
    const url = `mongodb://app:secret@db/shop?${query}`
    expectRejected(url, 'Add tls=true to the URL, or tls=false')
    for (const accepted of [`${url}&tls=true`, `${url}&tls=false`, url.replace('mongodb:', 'mongodb+srv:')]) resolve({ url: accepted })
  })

  test('is rejected on Redis', () => {
    expectRejected('redis://:secret@db?sslmode=require', 'unknown parameter')
  })
})

describe('a PostgreSQL schema', () => {
  const base = 'postgres://app:secret@db/shop'
  const toUrl = (name: string, value: string) => `${base}?${name}=${encodeURIComponent(value)}`

  function expectPrefixRequired(options: LocksmithOptions, source: string): void {
    const error = expectOptionError(() => resolve(options))
    expect(error.message).toContain(`${source} selects a schema`)
    expect(inspect(error)).not.toContain('secret')
    resolve({ ...options, prefix: 'acme:' })
    resolve({ ...options, postgres: { table: 'acme.locks' } })
  }

  test.each([
    ['schema', 'acme'],
    ['search_path', '"Acme Inc", public'],
    ['search_path', 'public,acme'],
    ['currentSchema', 'acme'],
    ['options', '-c search_path=acme'],
    ['options', '-c jit=off -csearch_path="$user",\\ acme'],
    ['options', '--search-path=acme'],
  ])('in %s=%s needs a prefix or a table', (name, value) => {
    const url = toUrl(name, value)
    expectPrefixRequired({ url }, name)
    expectPrefixRequired({ url, prefix: undefined }, name)
    expectPrefixRequired({ client: new pg.Pool({ connectionString: url }) }, name)
    expectPrefixRequired({ client: postgres(url) }, name)
  })

  test("in a client's options or PGOPTIONS needs a prefix or a table", () => {
    expectPrefixRequired({ client: new pg.Pool({ options: '-c search_path=acme' }) }, 'options')
    expectPrefixRequired({ client: postgres(base, { connection: { search_path: 'acme' } }) }, 'search_path')
    vi.stubEnv('PGOPTIONS', '-c search_path=acme')
    expectPrefixRequired({ url: base }, 'PGOPTIONS')
    resolve({ url: toUrl('options', '-c jit=off') })
  })

  test.each([
    ['schema', 'public'],
    ['schema', ''],
    ['search_path', '"$user", "public"'],
    ['options', '-c search_path=PUBLIC,extensions,pg_temp -c jit=off'],
    ['options', 'endpoint=ep-1'],
  ])('in %s=%s is not that of a tenant', (name, value) => {
    expect(getWarnings(toUrl(name, value))).toEqual([])
  })
})
