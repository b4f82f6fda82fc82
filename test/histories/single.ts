/** A single server, with or without persistence. */

import {
  BLACK_HOLE,
  CUT,
  KILLED,
  PERSISTENCE_ARGS,
  ProxiedServer,
  RESET,
  RESTARTED_EMPTY,
  SCRIPTS_FLUSHED,
  type ServerFault,
  STOPPED,
} from './proxied-server.js'
import type { Deployment, Fault, Topology } from './topology.js'

export interface SingleDeployment extends Deployment {
  readonly proxied: ProxiedServer
}

async function deploy(args: readonly string[] = [], options: Readonly<Record<string, unknown>> = {}): Promise<SingleDeployment> {
  const proxied = await ProxiedServer.start(args)
  return {
    proxied,
    source: { options: { nodes: [proxied.proxy.port], ...options } },
    waitUntilStable: async () => {},
    primaries: async () => [proxied.server],
    close: () => proxied.close(),
  }
}

const toFault = (fault: ServerFault): Fault<SingleDeployment> => ({
  description: `the server ${fault.description}`,
  inject: ({ proxied }) => fault.inject(proxied),
})

const TIMES = { ttlMs: 2_000, recoverMs: 5_000 } as const

export const SINGLE_PERSISTENT: Topology<SingleDeployment> = {
  name: 'one server with persistence',
  start: () => deploy(PERSISTENCE_ARGS),
  faults: [KILLED, STOPPED, CUT, RESET, BLACK_HOLE, SCRIPTS_FLUSHED].map(toFault),
  guarantees: { exclusive: true, reason: 'grants survive a restart', strictOrder: true },
  ...TIMES,
}

/** Every claim has its own slot in the server's queue, so locks are granted in strict arrival order. */
export const SINGLE_IN_ORDER: Topology<SingleDeployment> = {
  ...SINGLE_PERSISTENT,
  name: 'one server with persistence, without local handoff',
  start: () => deploy(PERSISTENCE_ARGS, { handOverLimit: 0 }),
  // A waiter that does not accept its grant within this time loses its turn, and a machine can stall for two seconds.
  ttlMs: 3_000,
}

export const SINGLE_VOLATILE: Topology<SingleDeployment> = {
  name: 'one server without persistence',
  start: () => deploy(),
  faults: [RESTARTED_EMPTY, KILLED, STOPPED, CUT].map(toFault),
  guarantees: {
    exclusive: false,
    reason: 'a server that has lost a lock grants it again while the holder’s lease is still valid',
    tokenGapMs: 1,
  },
  ...TIMES,
}
