/** The three topologies behind one interface, and what their servers know about an application and its locksmith. */

import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { beforeEach, onTestFinished } from 'vitest'
import type { Topology } from '../../../../scripts/client-matrix.mjs'
import { freePort, type RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../../src/index.js'
import type { Seed } from '../../../support/clients/libraries.js'
import { withModeOptions } from '../../../support/mode.mjs'
import { useCluster } from '../../../support/servers/cluster.js'
import { type ClientInfo, TestRedis, useRedis } from '../../../support/servers/redis.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { tlsFile } from '../../../support/servers/tls.js'
import { until } from '../../../support/util/until.js'
import type { Application, ApplicationKind, Settings } from './applications.js'

export const TOPOLOGIES: readonly Topology[] = ['server', 'sentinel', 'cluster']

interface Servers {
  /** The data nodes, without replicas. */
  readonly primaries: readonly RedisServer[]
  readonly sentinels?: readonly RedisServer[]
  getOwner?(key: string): Promise<RedisServer>
}

/** Starts the servers of a topology for a suite. They are empty before each test. */
export function useDeployment(topology: Topology, args: readonly string[] = []): Deployment {
  const getServers = useServers(topology, args)
  const deployment = new Deployment()
  beforeEach(() => deployment.reset(getServers()))
  return deployment
}

function useServers(topology: Topology, args: readonly string[]): () => Servers {
  if (topology === 'server') {
    const redis = useRedis({ shared: true, args })
    return () => ({ primaries: [redis.server] })
  }
  if (topology === 'sentinel') {
    const replicas = useReplicaSet({ shared: true, replicas: 1, sentinels: 1 })
    return () => ({ primaries: replicas.set.nodes.slice(0, 1), sentinels: replicas.set.sentinels })
  }
  const cluster = useCluster({ shared: true, replicas: 0 })
  return () => ({ primaries: cluster.servers.nodes, getOwner: (key) => cluster.servers.getOwner(key) })
}

/** Creates a locksmith that is closed after the test, by default of the current version. */
export function openLocksmith(options: LocksmithOptions, create = createLocksmith): Locksmith {
  const locksmith = create(withModeOptions({ onWarning() {}, ...options }))
  onTestFinished(() => locksmith.close())
  return locksmith
}

export class Deployment {
  #servers!: Servers
  readonly #controls = new Map<RedisServer, TestRedis>()
  /** The last connection ID of each server before the current test. */
  readonly #lastIds = new Map<RedisServer, number>()
  readonly #tlsAddresses: Record<string, Seed> = {}

  async reset(servers: Servers): Promise<void> {
    this.#servers = servers
    await this.command('FLUSHALL')
    for (const server of this.#all) {
      // Opens the harness's connection now, so that no test takes it for one of its own.
      await this.#on(server).command('PING')
      this.#lastIds.set(server, await server.command('CLIENT', 'ID'))
    }
  }

  /** The first primary, which is the only one unless this is a cluster. */
  get primary(): TestRedis {
    return this.#on(this.#servers.primaries[0] as RedisServer)
  }

  /** Returns the primary of a lock, and of the keys with its name as their hash tag. */
  async getOwner(name: string): Promise<TestRedis> {
    return this.#servers.getOwner ? this.#on(await this.#servers.getOwner(name)) : this.primary
  }

  /** Sends a command to all primaries. */
  command(...args: (string | number)[]): Promise<any[]> {
    return Promise.all(this.#servers.primaries.map((server) => this.#on(server).command(...args)))
  }

  /** Connects an application's client, which is closed after the test. */
  async connect(kind: ApplicationKind, settings?: Settings): Promise<Application> {
    const { primaries, sentinels = primaries } = this.#servers
    const seeds = sentinels.map(({ host, port }) => ({ host, port })) as [Seed]
    const application = await kind.connect({ seeds, tlsAddresses: this.#tlsAddresses }, settings)
    onTestFinished(async () => void (await application.close()))
    return application
  }

  /** Creates or replaces a user with these permissions. */
  async addUser(username: string, password: string, ...permissions: string[]): Promise<void> {
    await this.command('ACL', 'SETUSER', username, 'reset', 'on', `>${password}`, '~*', '&*', ...permissions)
  }

  /** Gives each primary a second port, with TLS, and returns those addresses. */
  async enableTls(): Promise<string[]> {
    const files = { 'tls-cert-file': 'server.pem', 'tls-key-file': 'server.key', 'tls-ca-cert-file': 'authority.pem' }
    for (const server of this.#servers.primaries) {
      const { host, port } = server
      if (`${host}:${port}` in this.#tlsAddresses) continue

      const tlsPort = await freePort()
      for (const [setting, file] of Object.entries(files)) await server.command('CONFIG', 'SET', setting, tlsFile(file))
      await server.command('CONFIG', 'SET', 'tls-auth-clients', 'no')
      await server.command('CONFIG', 'SET', 'tls-port', tlsPort)
      this.#tlsAddresses[`${host}:${port}`] = { host, port: tlsPort }
    }
    // The nodes of a Valkey cluster announce port 0 for each other until they have learned the new ports.
    const knowsAllPorts = async (server: RedisServer) => {
      const shards = await server.command('CLUSTER', 'SHARDS').catch(() => [])
      const portCount = JSON.stringify(shards).split('tls-port').length - 1
      return portCount === 0 || portCount === this.#servers.primaries.length
    }
    for (const server of this.#servers.primaries) await until(() => knowsAllPorts(server))
    return Object.values(this.#tlsAddresses).map(({ host, port }) => `${host}:${port}`)
  }

  /** Lists the connections that the current test has opened to the primaries, or to the sentinels too. */
  async listConnections({ withSentinels = false } = {}): Promise<ClientInfo[]> {
    const servers = withSentinels ? this.#all : this.#servers.primaries
    const lists = await Promise.all(
      servers.map(async (server) => (await this.#on(server).clientList()).filter((client) => this.#isNew(server, client))),
    )
    return lists.flat()
  }

  /** Kills the connections that the current test has opened to the primaries. */
  async killConnections(): Promise<void> {
    await Promise.all(this.#servers.primaries.map((server) => this.#on(server).killClients((client) => this.#isNew(server, client))))
  }

  /** Returns the keys of all primaries, each as `<database> <key>`. */
  async listKeys(): Promise<string[]> {
    return (await this.command('EVAL', LIST_KEYS, 0, this.#servers.getOwner ? 0 : 15)).flat()
  }

  get #all(): RedisServer[] {
    return [...this.#servers.primaries, ...(this.#servers.sentinels ?? [])]
  }

  #isNew(server: RedisServer, { id, name, fields }: ClientInfo): boolean {
    const isOfServer = name.startsWith('sentinel-') || /[MS]/.test(fields.flags ?? '')
    return id > (this.#lastIds.get(server) ?? 0) && !isOfServer
  }

  #on(server: RedisServer): TestRedis {
    const redis = this.#controls.get(server) ?? Object.assign(new TestRedis(), { server })
    this.#controls.set(server, redis)
    return redis
  }
}

const LIST_KEYS = `local found = {}
for database = 0, tonumber(ARGV[1]) do
  redis.call('SELECT', database)
  for _, key in ipairs(redis.call('KEYS', '*')) do found[#found + 1] = database .. ' ' .. key end
end
return found`

/** A command that a client has sent. `text` is its beginning, in lowercase, with each argument in quotes. */
export interface SentCommand {
  readonly address: string
  readonly text: string
}

/** Records the commands that clients send to a server until the test ends. */
export async function recordCommands({ host, port }: Seed): Promise<readonly SentCommand[]> {
  const commands: SentCommand[] = []
  let isRecording = false
  const socket = connect({ host, port })
  onTestFinished(() => void socket.destroy())
  createInterface({ input: socket }).on('line', (line) => {
    isRecording = true
    const [, address, text = ''] = /^\+[\d.]+ \[\d+ ([^\]]+)\] (.{1,100})/.exec(line) ?? []
    if (address !== undefined && address !== 'lua') commands.push({ address, text: text.toLowerCase() })
  })
  socket.write('MONITOR\r\n')
  await until(() => isRecording)
  return commands
}
