// Repeats test/stores/mongodb/store.ci.test.ts with other versions of the server and the driver.

import { cpSync, mkdirSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { MongoClient } from 'mongodb'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { initiateReplicaSet } from '../../../scripts/servers/mongodb-server.mjs'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { MongodbBackend } from '../../../src/store/mongodb/mongodb-backend.js'
import { resolveMongodbOptions } from '../../../src/store/mongodb/options.js'
import { run } from '../../package/run.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { installConda, installPinned } from '../../support/install.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { MongodbServer, SETUP_TIMEOUT_MS } from '../../support/servers/record-servers.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { testGuard, transactOnSession } from '../../support/store/guard-suite.js'
import { testBasics } from '../../support/store/record-suite.js'

vi.setConfig({ testTimeout: 180_000 })

describe.each([
  { version: '6.0.16', driver: 'mongodb-5', isSupported: true },
  { version: '4.2.15', driver: 'mongodb-4', isSupported: false },
])('MongoDB $version with $driver', ({ version, driver, isSupported }) => {
  const target = {} as { server: MongodbServer; url: string }
  const create = useLocksmiths(target)
  let driverDir: string
  let Client: typeof MongoClient
  let client: MongoClient

  beforeAll(async () => {
    driverDir = join(await installPinned(fileURLToPath(new URL('drivers', import.meta.url))), driver)
    Client = createRequire(import.meta.url)(driverDir).MongoClient
    const server = new MongodbServer(['--replSet=rs', '--oplogSize=64'], join(await installConda(`mongodb=${version}`), 'mongod'))
    // The current driver refuses the older server.
    server.command = (command, database = 'admin') => {
      const admin = new Client(server.url(), { serverSelectionTimeoutMS: 5_000 })
      return admin
        .db(database)
        .command(command)
        .finally(() => admin.close())
    }
    server.port = await reservePort()
    await initiateReplicaSet([await server.create()])
    Object.assign(target, { server, url: server.url() })
    client = new Client(target.url)
    await client.db().createCollection('counter')
    return () => client.close().finally(() => server.dispose())
  }, SETUP_TIMEOUT_MS)

  describe('guard()', () =>
    testGuard(() => {
      const transact = transactOnSession(client, client.db().collection('counter'))
      return { guard, create: () => createLocksmith({ client }), transact, outside: client.startSession() }
    }))

  test('doctor locks by URL, and names unsupported versions', async () => {
    const dir = createTempDir()
    for (const path of ['dist', 'package.json']) cpSync(path, join(dir, path), { recursive: true })
    mkdirSync(join(dir, 'node_modules'))
    symlinkSync(driverDir, join(dir, 'node_modules/mongodb'))
    const { bin } = createRequire(import.meta.url)(resolve('package.json'))
    const output = await run(dir, process.execPath, bin.halocksmith, 'doctor', '--url', target.url)
    expect(output).toContain('handing off')
    expect(output.match(/oldest supported version/g) ?? []).toHaveLength(isSupported ? 0 : 2)
  })

  test('prunes, and restores the index, after the database was dropped', async () => {
    const db = client.db('dropped')
    const backend = new MongodbBackend(resolveMongodbOptions({ client: db }, {}, ''))
    const write = () => backend.write([{ key: 'k', version: 1, value: '', expectedVersion: 0, heldUntilMs: 0, expiresAtMs: 0 }])
    await write()
    await db.dropDatabase()
    await write()
    expect(await backend.prune(1, 10)).toBe(1)
    expect(await db.collection('halocksmith').indexExists('expiry')).toBe(true)
  })

  if (!isSupported) {
    return test('names the server version that the current driver needs', async () => {
      expect((await getRejection(create().acquire('k'))).message).toMatch(/does not support this server.*MongoDB \d/)
    })
  }

  describe('with the current driver', () => testBasics(target))

  test('recovers from a failed first connection, and from a pool of dead connections', async () => {
    const proxy = await TcpProxy.start(target.server.port)
    proxy.refuse()
    const distant = new Client(target.server.url({ port: proxy.port }), { serverSelectionTimeoutMS: 1_000 })
    onTestFinished(() => {
      proxy.close()
      return distant.close()
    })
    const locksmith = create({ client: distant })
    expect((await getRejection(locksmith.tryAcquire('k'))).message).toContain('ECONNREFUSED')
    await proxy.accept()
    await locksmith.using('k', () => {})
    while (proxy.openCount < 12) await Promise.all(Array.from({ length: 30 }, () => distant.db().command({ ping: 1 })))
    proxy.abandonConnections()
    expect(await create({ client: distant }).acquire('k', { waitMs: 25_000 })).toMatchObject({ state: 'held' })
  })
})
