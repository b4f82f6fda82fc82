/** A single PostgreSQL server, which keeps its data across a crash, and one that fails over to an asynchronous standby. */

import { PostgresServer, type Settings } from '../support/servers/postgres-server.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { LAG_MS, LAGGING } from './failover.js'
import type { Deployment, Fault, Topology } from './topology.js'

export interface ProxiedDeployment extends Deployment {
  readonly proxy: TcpProxy
}

export interface PostgresDeployment extends ProxiedDeployment {
  readonly server: PostgresServer
}

interface FailoverDeployment extends ProxiedDeployment {
  /** The last one is the primary. */
  readonly servers: PostgresServer[]
}

export async function deployPostgres(settings: Settings = {}): Promise<PostgresDeployment> {
  const server = await PostgresServer.startNew({ settings })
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

async function deployFailover(): Promise<FailoverDeployment> {
  const { server, ...deployment } = await deployPostgres()
  const servers = [server]
  return {
    ...deployment,
    servers,
    async close() {
      deployment.proxy.close()
      await Promise.all(servers.map((each) => each.dispose()))
    },
  }
}

const WRITES_LOST: Fault<FailoverDeployment> = {
  description: 'the primary crashes while its standby lags and two processes are stopped',
  async inject({ servers, proxy }, _random, processes) {
    const primary = servers.at(-1) as PostgresServer
    const standby = await primary.startReplica()
    servers.push(standby)
    await standby.query("ALTER SYSTEM SET primary_conninfo = ''")
    await standby.query('SELECT pg_reload_conf()')
    await processes.runFor(LAG_MS)

    const resume = await processes.stopHalf()
    await primary.stop()
    await standby.promote()
    proxy.routeTo(standby.port)
    return async () => {
      await resume()
      await servers.shift()?.dispose()
    }
  },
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
  // Without fsync, a restart would begin a grace period.
  start: () => deployPostgres({ fsync: 'on' }),
  faults: [KILLED, SESSIONS_TERMINATED, ...NETWORK_FAULTS],
  guarantees: { exclusive: true, reason: 'committed data survives a crash', strictOrder: true },
  ttlMs: 2_000,
  recoverMs: 5_000,
}

export const POSTGRES_LAGGING: Topology<FailoverDeployment> = {
  name: 'a PostgreSQL server with a lagging standby',
  store: 'postgres',
  start: deployFailover,
  faults: [WRITES_LOST],
  ...LAGGING,
}
