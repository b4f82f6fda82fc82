/** MariaDB, MySQL and MongoDB: each with server faults and with slow processes, and a replica set with failovers. */

import { waitForPrimary } from '../../scripts/servers/mongodb-server.mjs'
import {
  MongodbServer,
  RECORD_SERVERS,
  type RecordServer,
  type RecordServerName,
  startRecordServer,
  toReplicaSetUrl,
} from '../support/servers/record-servers.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { NETWORK_FAULTS, type ProxiedDeployment } from './postgres.js'
import { DELAY_MS, withProgress, withSlowProcesses } from './slow.js'
import type { Deployment, Fault, Topology } from './topology.js'

interface SingleDeployment extends ProxiedDeployment {
  readonly server: RecordServer
}

const TERMS = { store: 'records', ttlMs: 3_000, recoverMs: 10_000 } as const

async function crash(server: Pick<RecordServer, 'stop' | 'start'>): Promise<() => Promise<void>> {
  await server.stop()
  return () => server.start()
}

const KILLED: Fault<SingleDeployment> = { description: 'the server crashes, and recovers', inject: ({ server }) => crash(server) }

function createTopology(name: RecordServerName, isSlow: boolean): Topology<SingleDeployment> {
  return {
    ...TERMS,
    name,
    async start() {
      const server = await startRecordServer(name)
      const proxy = await TcpProxy.start(server.port)
      const proxied = { options: { url: server.url({ port: proxy.port }) } }
      proxy.delay(isSlow ? DELAY_MS : 0)
      return {
        server,
        proxy,
        ...(isSlow ? { source: { options: { url: server.url() } }, slowSource: proxied } : { source: proxied }),
        waitUntilStable: async () => void (server instanceof MongodbServer && (await waitForPrimary([server]))),
        primaries: async () => [],
        close: () => server.dispose().then(() => proxy.close()),
      }
    },
    faults: [KILLED, ...NETWORK_FAULTS],
    guarantees: { exclusive: true, reason: 'committed data survives a crash', strictOrder: true },
  }
}

const FAILOVER: Topology<Deployment & { readonly servers: readonly MongodbServer[] }> = {
  ...TERMS,
  name: 'a MongoDB replica set of three members',
  async start() {
    const servers = await MongodbServer.startReplicaSet(3)
    return {
      servers,
      // The store must not inherit these.
      source: { options: { url: `${toReplicaSetUrl(servers)}&w=1&readPreference=secondary` } },
      waitUntilStable: async () => void (await waitForPrimary(servers)),
      primaries: async () => [],
      close: async () => void (await Promise.all(servers.map((server) => server.dispose()))),
    }
  },
  faults: [
    { description: 'the primary crashes', inject: async ({ servers }) => crash(await waitForPrimary(servers)) },
    {
      description: 'the primary is paused until another is elected',
      async inject({ servers }) {
        const primary = await waitForPrimary(servers)
        process.kill(primary.pid as number, 'SIGSTOP')
        await waitForPrimary(servers.filter((server) => server !== primary))
        return () => void process.kill(primary.pid as number, 'SIGCONT')
      },
    },
  ],
  guarantees: { exclusive: true, reason: 'a majority confirms every grant' },
}

export const RECORD_TOPOLOGIES: Record<string, Topology<any>> = {
  ...Object.fromEntries(
    RECORD_SERVERS.flatMap((name) => [
      [name, createTopology(name, false)],
      [`${name}-slow`, withSlowProcesses(createTopology(name, true))],
      [`${name}-progress`, withProgress(createTopology(name, true))],
    ]),
  ),
  'mongodb-failover': FAILOVER,
}
