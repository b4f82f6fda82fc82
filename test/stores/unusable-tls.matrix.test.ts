import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { MongoClient } from 'mongodb'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import postgresJs from 'postgres'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { LocksmithOptions } from '../../src/index.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRejection, useLocksmiths } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { expectPermanentError } from '../support/servers/postgres-locks.js'
import { MongodbServer, useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { tlsFile } from '../support/servers/tls.js'

/** TLS settings with which no attempt to connect can succeed. */

const read = (name: string) => readFileSync(tlsFile(name), 'utf8')
const postgres = usePostgres({ tls: true })
const mysql = useRecordServer('mysql-mariadb', [`--ssl-cert=${tlsFile('server.pem')}`, `--ssl-key=${tlsFile('server.key')}`])
const mongodb = useRecordServer('mongodb-standalone')
const redis = useRedis()
const create = useLocksmiths()

function own<Client>(client: Client, close: (client: Client) => Promise<unknown>): LocksmithOptions {
  onTestFinished(async () => void (await close(client)))
  return { client }
}

describe.each<[string, (ssl: object) => LocksmithOptions]>([
  ['pg', (ssl) => own(new pg.Pool({ connectionString: postgres.url, ssl }), (pool) => pool.end())],
  ['postgres.js', (ssl) => own(postgresJs(postgres.url, { ssl }), (sql) => sql.end())],
  ['mysql2', (ssl) => own(createPool({ uri: mysql.url, ssl }), (pool) => pool.end())],
  ['mongodb', (ssl) => own(new MongoClient(mongodb.url, { tls: true, ...ssl }), (client) => client.close())],
  ['the built-in Redis client', (tls) => ({ url: redis.url.replace('redis:', 'rediss:'), redis: { tls } })],
])('%s', (_, getOptions) => {
  test.each([
    ['the key of another certificate', { cert: read('client.pem'), key: read('server.key') }],
    ['file names instead of contents', { cert: tlsFile('client.pem'), key: tlsFile('client.key') }],
    ['an unknown cipher', { ciphers: 'unknown' }],
    ['a value of the wrong type', { ca: 5 }],
  ])('rejects a request without a time limit: %s', async (_, ssl) => {
    await expectPermanentError(() => create(getOptions({ ...ssl })).acquire('k'), /TLS/)
  })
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
