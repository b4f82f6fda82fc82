// @ts-check
/** Starts MongoDB on loopback. */

import { mkdir } from 'node:fs/promises'
import { poll } from './poll.mjs'
import { findProgram, HOST, ServerProcess, START_TIMEOUT_MS } from './server-process.mjs'

export const NO_MONGODB =
  'MongoDB (mongod) not found on PATH. Install a package such as mongodb (conda-forge) or mongodb-community (Homebrew)'

export const findMongodb = () => findProgram(['mongod'])

export class Mongodb extends ServerProcess {
  /** @param {readonly string[]} args additional options of the server */
  constructor(args = [], program = findMongodb()) {
    super('mongodb')
    if (program === undefined) throw new Error(NO_MONGODB)
    this.program = program
    this.args = args
  }

  url({ port = this.port, database = 'app' } = {}) {
    return `mongodb://${HOST}:${port}/${database}?directConnection=true`
  }

  /** @override */
  async initialize() {
    await mkdir(this.dataDir)
  }

  /** @override */
  getCommand() {
    const settings = ['--nounixsocket', '--wiredTigerCacheSizeGB=0.25', '--setParameter=diagnosticDataCollectionEnabled=false']
    return { file: this.program, args: [`--dbpath=${this.dataDir}`, `--port=${this.port}`, `--bind_ip=${HOST}`, ...settings, ...this.args] }
  }

  /** @override */
  async isReady() {
    return (await this.command({ ping: 1 })).ok === 1
  }

  /** Runs a command on a new connection. @param {object} command */
  async command(command, database = 'admin') {
    const { MongoClient } = await import('mongodb')
    const client = new MongoClient(this.url(), { appName: 'the test', minHeartbeatFrequencyMS: 50, serverSelectionTimeoutMS: 5_000 })
    return client
      .db(database)
      .command(command)
      .finally(() => client.close())
  }
}

/** Joins servers that were started with `--replSet=rs`, and resolves to the primary. @param {readonly Mongodb[]} servers */
export async function initiateReplicaSet(servers, arbiters = 0) {
  const members = servers.map(({ port }, _id) => ({ _id, host: `${HOST}:${port}`, arbiterOnly: _id >= servers.length - arbiters }))
  await servers[0]?.command({
    replSetInitiate: { _id: 'rs', members, settings: { electionTimeoutMillis: 3_000, heartbeatIntervalMillis: 300 } },
  })
  return waitForPrimary(servers)
}

/** @param {readonly Mongodb[]} servers */
export function waitForPrimary(servers) {
  const find = async () => {
    for (const server of servers) if (server.pid !== undefined && (await server.command({ hello: 1 })).isWritablePrimary) return server
    return undefined
  }
  return poll('the replica set has a primary', find, START_TIMEOUT_MS)
}
