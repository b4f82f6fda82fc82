/** A single PostgreSQL server, which keeps its data across a crash. */

import { PostgresServer } from '../support/servers/postgres-server.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import type { Deployment, Fault, Topology } from './topology.js'

export interface ProxiedDeployment extends Deployment {
  readonly proxy: TcpProxy
}

export interface PostgresDeployment extends ProxiedDeployment {
  readonly server: PostgresServer
}

async function deploy(): Promise<PostgresDeployment> {
  const server = await PostgresServer.startNew()
  const proxy = await TcpProxy.start(server.port)
  return {
    server,
    proxy,
    source: { options: { url: server.url({ port: proxy.port }) } },
    waitUntilStable: async () => {},
    // This topology has no Redis servers.
    primaries: async () => [],
    async close() {
      proxy.close()
      await server.dispose()
    },
  }
}

const KILLED: Fault<PostgresDeployment> = {
  description: 'the server crashes, and recovers',
  async inject({ server }, random) {
    await server.stop(random.pick(['SIGQUIT', 'SIGKILL']))
    return () => server.start()
  },
}

const SESSIONS_TERMINATED: Fault<PostgresDeployment> = {
  description: 'an administrator terminates all sessions',
  async inject({ server }) {
    await server.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IS NOT NULL AND pid <> pg_backend_pid()')
    return () => {}
  },
}

const CUT: Fault<ProxiedDeployment> = {
  description: 'the server is disconnected, with new connections refused',
  async inject({ proxy }) {
    proxy.refuse()
    proxy.resetConnections()
    return () => proxy.accept()
  },
}

const BLACK_HOLE: Fault<ProxiedDeployment> = {
  description: 'the server is partitioned silently',
  async inject({ proxy }) {
    proxy.blackHole()
    return () => {
      proxy.resetConnections()
      proxy.heal()
    }
  },
}

const REPLIES_LOST: Fault<ProxiedDeployment> = {
  description: 'replies to executed statements are lost',
  async inject({ proxy }, random) {
    proxy.dropReplies(random.intInRange([1, 10]))
    return () => proxy.dropReplies(0)
  },
}

export const NETWORK_FAULTS = [CUT, BLACK_HOLE, REPLIES_LOST]

export const POSTGRES: Topology<PostgresDeployment> = {
  name: 'one PostgreSQL server',
  store: 'postgres',
  start: deploy,
  faults: [KILLED, SESSIONS_TERMINATED, ...NETWORK_FAULTS],
  guarantees: { exclusive: true, reason: 'committed data survives a crash', strictOrder: true },
  ttlMs: 2_000,
  recoverMs: 5_000,
}
