import { readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { MongoClient } from 'mongodb'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import postgresJs from 'postgres'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { LocksmithOptions } from '../../src/index.js'
import type { RawClient } from '../support/clients/libraries.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRejection, useLocksmiths } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { expectPermanentError } from '../support/servers/postgres-locks.js'
import { MongodbServer, useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { tlsFile } from '../support/servers/tls.js'

/** TLS settings with which no attempt to connect can succeed. */

const read = (name: string) => readFileSync(tlsFile(name), 'utf8')
const pfx = readFileSync(tlsFile('client.pfx'))
const require = createRequire(import.meta.url)
const postgres = usePostgres({ tls: true })
const plainPostgres = usePostgres()
const mysql = useRecordServer('mysql-mariadb', [`--ssl-cert=${tlsFile('server.pem')}`, `--ssl-key=${tlsFile('server.key')}`])
const mongodb = useRecordServer('mongodb-standalone')
const redis = useRedis()
const create = useLocksmiths()

function own<Client>(client: Client, close: (client: Client) => Promise<unknown>): LocksmithOptions {
  onTestFinished(async () => void (await close(client)))
  return { client }
}

/** These libraries begin to connect before the locksmith exists. */
function ownRedis(client: RawClient): LocksmithOptions {
  client.on('error', () => {})
  if (client.status === undefined) client.connect().catch(() => {})
  return own(client, async () => client.disconnect())
}

const getRedisAddress = () => ({ host: '127.0.0.1', port: redis.port })

describe.each<[string, (ssl: object) => LocksmithOptions]>([
  ['pg', (ssl) => own(new pg.Pool({ connectionString: postgres.url, ssl }), (pool) => pool.end())],
  ['postgres.js', (ssl) => own(postgresJs(postgres.url, { ssl }), (sql) => sql.end())],
  ['mysql2', (ssl) => own(createPool({ uri: mysql.url, ssl }), (pool) => pool.end())],
  ['mongodb', (ssl) => own(new MongoClient(mongodb.url, { tls: true, ...ssl }), (client) => client.close())],
  ['the built-in Redis client', (tls) => ({ url: redis.url.replace('redis:', 'rediss:'), redis: { tls } })],
  ['the built-in Redis client, with sentinels', (tls) => ({ sentinels: [redis.port], redis: { tls } })],
  ['node-redis', (tls) => ownRedis(require('redis-6').createClient({ socket: { ...getRedisAddress(), tls: true, ...tls } }))],
  ['ioredis', (tls) => ownRedis(new (require('ioredis-6').Redis)({ ...getRedisAddress(), tls }))],
  ['an ioredis Cluster', (tls) => ownRedis(new (require('ioredis-6').Cluster)([getRedisAddress()], { redisOptions: { tls } }))],
])('%s', (_, getOptions) => {
  test.each([
    ['the key of another certificate', { cert: read('client.pem'), key: read('server.key') }],
    ['file names instead of contents', { cert: tlsFile('client.pem'), key: tlsFile('client.key') }],
    ['an unknown cipher', { ciphers: 'unknown' }],
    ['a value of the wrong type', { ca: 5 }],
    ['a pfx with a wrong passphrase', { pfx, passphrase: 'wrong' }],
    ['a file name as the pfx', { pfx: tlsFile('client.pfx'), passphrase: 'right' }],
  ])('rejects a request without a time limit: %s', async (_, ssl) => {
    await expectPermanentError(() => create(getOptions({ ...ssl })).acquire('k'), /TLS/)
  })
})

test.each([
  ['a server name that is not a string', { servername: 5 }],
  ['a secure context that is none', { secureContext: {} }],
])('the built-in Redis client rejects %s', async (_, tls) => {
  await expectPermanentError(() => create({ url: redis.url.replace('redis:', 'rediss:'), redis: { tls } }).acquire('k'), /TLS/)
})

test.each<[string, () => LocksmithOptions]>([
  ['pg', () => own(new pg.Pool({ connectionString: plainPostgres.url, ssl: true }), (pool) => pool.end())],
  ['postgres.js', () => own(postgresJs(plainPostgres.url, { ssl: 'require' }), (sql) => sql.end())],
])('%s rejects a request without a time limit if the server does not use TLS', async (_, getOptions) => {
  await expectPermanentError(() => create(getOptions()).acquire('k'), /TLS/)
})

test('a MongoDB server without TLS gets advice', async () => {
  const options = own(new MongoClient(mongodb.url, { tls: true }), (client) => client.close())
  expect((await getRejection(create(options).tryAcquire('k'))).message).toContain('set tls=false')
})

test('a MongoDB server that requires TLS gets advice', async () => {
  const file = join(createTempDir(), 'server.pem')
  writeFileSync(file, read('server.key') + read('server.pem'))
  const args = ['--tlsMode=preferTLS', `--tlsCertificateKeyFile=${file}`, `--tlsCAFile=${tlsFile('authority.pem')}`]
  const server = await MongodbServer.startNew('mongodb-standalone', args)
  onTestFinished(() => server.dispose())
  await server.command({ setParameter: 1, tlsMode: 'requireTLS' })
  expect((await getRejection(create({ url: server.url() }).tryAcquire('k'))).message).toContain('add tls=true to the URL')
})
