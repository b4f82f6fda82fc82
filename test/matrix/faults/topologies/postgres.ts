/** A single PostgreSQL server, which keeps its data across a crash. */

import { PostgresProxy } from '../../../support/servers/postgres-proxy.js'
import { PostgresServer } from '../../../support/servers/postgres-server.js'
import type { Fault, Site, Topology } from './topology.js'

interface PostgresDeployment extends Site {
  readonly server: PostgresServer
  readonly proxy: PostgresProxy
}

async function deploy(): Promise<PostgresDeployment> {
  const server = await PostgresServer.make()
  const proxy = await PostgresProxy.start(server.port)
  return {
    server,
    proxy,
    source: { options: { url: server.url({ port: proxy.port }) } },
    settled: async () => {},
    // This topology has no Redis servers.
    primaries: async () => [],
    async close() {
      proxy.close()
      await server.dispose()
    },
  }
}

const KILLED: Fault<PostgresDeployment> = {
  what: 'the server crashes, and recovers',
  async strike({ server }, random) {
    await server.stop(random.pick(['SIGQUIT', 'SIGKILL']))
    return () => server.start()
  },
}

const SESSIONS_TERMINATED: Fault<PostgresDeployment> = {
  what: 'an administrator terminates all sessions',
  async strike({ server }) {
    await server.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IS NOT NULL AND pid <> pg_backend_pid()')
    return () => {}
  },
}

const CUT: Fault<PostgresDeployment> = {
  what: 'the server is disconnected, with new connections refused',
  async strike({ proxy }) {
    proxy.refuse()
    proxy.cut()
    return () => proxy.accept()
  },
}

const BLACK_HOLE: Fault<PostgresDeployment> = {
  what: 'the server is partitioned silently',
  async strike({ proxy }) {
    proxy.silence()
    return () => {
      proxy.cut()
      proxy.heal()
    }
  },
}

const REPLIES_LOST: Fault<PostgresDeployment> = {
  what: 'replies to executed statements are lost',
  async strike({ proxy }, random) {
    proxy.loseReplies(random.within([1, 10]))
    return () => proxy.loseReplies(0)
  },
}

export const POSTGRES: Topology<PostgresDeployment> = {
  name: 'one PostgreSQL server',
  start: deploy,
  faults: [KILLED, SESSIONS_TERMINATED, CUT, BLACK_HOLE, REPLIES_LOST],
  guarantees: { exclusive: true, reason: 'committed data survives a crash', inOrder: true },
  ttlMs: 2_000,
  recoverMs: 5_000,
}
