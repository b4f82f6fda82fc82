/** MariaDB, MySQL and MongoDB behind one interface. MariaDB must be installed; the others come from conda-forge. */

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { MongoClient } from 'mongodb'
import { afterAll, beforeAll, beforeEach } from 'vitest'
import { initiateReplicaSet, Mongodb, waitForPrimary } from '../../../scripts/servers/mongodb-server.mjs'
import { Mysql } from '../../../scripts/servers/mysql-server.mjs'
import { installConda } from '../install.js'
import { initializeOnce, reservePort } from './server-setup.js'

export const RECORD_SERVERS = ['mysql-mariadb', 'mysql-9', 'mongodb-standalone', 'mongodb-replica-set'] as const
/** For suites whose cases are the same on both servers. `.ci/run` sets the variable, and the matrix repeats those suites with both. */
export const MYSQL_SERVERS = process.env.HALOCKSMITH_FEWER_VERSIONS ? (['mysql-mariadb'] as const) : (['mysql-9', 'mysql-mariadb'] as const)
export type RecordServerName = (typeof RECORD_SERVERS)[number]
export type RecordServer = MysqlServer | MongodbServer

/** Includes the installation. */
export const SETUP_TIMEOUT_MS = 400_000

export const installMongodb = async () => join(await installConda('mongodb=8.0.23'), 'mongod')

export class MysqlServer extends Mysql {
  static async startNew(name: RecordServerName, args: readonly string[] = []): Promise<MysqlServer> {
    const program = name === 'mysql-9' ? join(await installConda('mysql-server=9.6.0'), 'mysqld') : undefined
    const server = new MysqlServer(args, program)
    server.port = await reservePort()
    return server.create(() => initializeOnce(server, name, () => server.initialize()))
  }

  /** Restarts MySQL with a new server UUID. All servers of a test run are copies of one data directory. */
  async renewIdentity(): Promise<void> {
    await this.stop()
    await rm(join(this.dataDir, 'auto.cnf'))
    await this.start()
  }

  async deleteRecords(key?: string): Promise<void> {
    const sql = `DELETE FROM halocksmith WHERE name LIKE '${key ?? '%'}'`
    await this.query(sql).catch((error) => error.code === 'ER_NO_SUCH_TABLE' || Promise.reject(error))
  }

  async countConnections(): Promise<number> {
    return (await this.query("SELECT id FROM information_schema.processlist WHERE db = 'app' AND id <> CONNECTION_ID()")).length
  }
}

export class MongodbServer extends Mongodb {
  /** The replica set has one member. */
  static async startNew(name: RecordServerName, args: readonly string[] = []): Promise<MongodbServer> {
    if (name === 'mongodb-replica-set') return (await MongodbServer.startReplicaSet(1, 0, args))[0] as MongodbServer
    const server = new MongodbServer(['--setParameter=enableTestCommands=1', ...args], await installMongodb())
    server.port = await reservePort()
    return server.create()
  }

  static async startReplicaSet(length: number, arbiters = 0, args: readonly string[] = []): Promise<MongodbServer[]> {
    const start = () => MongodbServer.startNew('mongodb-standalone', ['--replSet=rs', '--oplogSize=64', ...args])
    const servers = await Promise.all(Array.from({ length }, start))
    await initiateReplicaSet(servers, arbiters)
    return servers
  }

  async deleteRecords(key?: string): Promise<void> {
    await waitForPrimary([this])
    await this.command({ delete: 'halocksmith', deletes: [{ q: key === undefined ? {} : { _id: key }, limit: 0 }] }, 'app')
  }

  async countConnections(): Promise<number> {
    const filter = { $all: true, 'clientMetadata.driver.name': 'nodejs', appName: { $ne: 'the test' } }
    return (await this.command({ currentOp: 1, ...filter })).inprog.length
  }
}

export const toReplicaSetUrl = (servers: readonly Mongodb[]) =>
  `mongodb://${servers.map(({ port }) => `127.0.0.1:${port}`)}/app?replicaSet=rs`

export function startRecordServer(name: RecordServerName, args?: readonly string[]): Promise<RecordServer> {
  return (name.startsWith('mysql') ? MysqlServer : MongodbServer).startNew(name, args)
}

export interface TestServer<Server = RecordServer> {
  readonly server: Server
  readonly url: string
}

/** Starts a server for the tests of a file or suite. */
export function useRecordServer<Server extends RecordServer>(name: RecordServerName, args?: readonly string[]): TestServer<Server> {
  const started = {} as { server: Server; url: string }
  beforeAll(async () => {
    started.server = (await startRecordServer(name, args)) as Server
    started.url = started.server.url()
  }, SETUP_TIMEOUT_MS)
  // A failed test may have left the server stopped.
  beforeEach(async () => void (started.server.pid ?? (await started.server.start())))
  afterAll(() => started.server?.dispose())
  return started
}

/** Opens a client for the tests of a file or suite. `countConnections()` leaves it out. */
export function useMongoClient(target: TestServer): () => MongoClient {
  let client: MongoClient
  beforeAll(async () => {
    // The tests of other stores also import this module, and the driver is slow to load.
    const { MongoClient } = await import('mongodb')
    client = new MongoClient(target.url, { appName: 'the test' })
    await client.connect()
  })
  afterAll(() => client?.close())
  return () => client
}
