/** One PostgreSQL, which keeps its data through a crash. */

import { PostgresProxy } from '../../../support/servers/postgres-proxy.js'
import { PostgresServer } from '../../../support/servers/postgres-server.js'
import type { Fault, Site, Topology } from './topology.js'

interface PostgresSite extends Site {
  readonly server: PostgresServer
  readonly proxy: PostgresProxy
}

async function startSite(): Promise<PostgresSite> {
  const server = await PostgresServer.make()
  const proxy = await PostgresProxy.start(server.port)
  return {
    server,
    proxy,
    source: { options: { url: server.url({ port: proxy.port }) } },
    settled: async () => {},
    // None that speaks Redis' protocol.
    primaries: async () => [],
    async close() {
      proxy.close()
      await server.dispose()
    },
  }
}

const KILLED: Fault<PostgresSite> = {
  what: 'the server crashes, and recovers',
  async strike({ server }, random) {
    await server.stop(random.pick(['SIGQUIT', 'SIGKILL']))
    return () => server.start()
  },
}

const ENDED: Fault<PostgresSite> = {
  what: 'all sessions are ended by an administrator',
  async strike({ server }) {
    await server.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IS NOT NULL AND pid <> pg_backend_pid()')
    return () => {}
  },
}

const CUT: Fault<PostgresSite> = {
  what: 'the server is cut off, connections refused',
  async strike({ proxy }) {
    proxy.refuse()
    proxy.cut()
    return () => proxy.accept()
  },
}

const SILENCED: Fault<PostgresSite> = {
  what: 'the server is cut off without a word',
  async strike({ proxy }) {
    proxy.silence()
    return () => {
      proxy.cut()
      proxy.heal()
    }
  },
}

const UNANSWERED: Fault<PostgresSite> = {
  what: 'answers are lost to what the server did',
  async strike({ proxy }, random) {
    proxy.loseReplies(random.within([1, 10]))
    return () => proxy.loseReplies(0)
  },
}

export const POSTGRES: Topology<PostgresSite> = {
  name: 'one PostgreSQL',
  start: startSite,
  faults: [KILLED, ENDED, CUT, SILENCED, UNANSWERED],
  promises: { exclusive: true, because: 'what was committed is still known after a crash', inOrder: true },
  ttlMs: 2_000,
  recoverMs: 5_000,
}
