/** A single server, with or without persistence. */

import { CUT, EMPTIED, GatedServer, type Harm, KEEPS_DATA, KILLED, RESET, SILENCED, STOPPED, WITHOUT_SCRIPTS } from './gated-server.js'
import type { Fault, Site, Topology } from './topology.js'

export interface SingleSite extends Site {
  readonly gated: GatedServer
}

async function deploy(args: readonly string[] = [], options: Readonly<Record<string, unknown>> = {}): Promise<SingleSite> {
  const proxied = await GatedServer.start(args)
  return {
    gated: proxied,
    source: { options: { nodes: [proxied.proxy.port], ...options } },
    settled: async () => {},
    primaries: async () => [proxied.server],
    close: () => proxied.close(),
  }
}

const toFault = (fault: Harm): Fault<SingleSite> => ({
  what: `the server ${fault.what}`,
  strike: ({ gated: proxied }) => fault.do(proxied),
})

const TIMES = { ttlMs: 2_000, recoverMs: 5_000 } as const

export const SINGLE_THAT_KEEPS: Topology<SingleSite> = {
  name: 'one server with persistence',
  start: () => deploy(KEEPS_DATA),
  faults: [KILLED, STOPPED, CUT, RESET, SILENCED, WITHOUT_SCRIPTS].map(toFault),
  guarantees: { exclusive: true, reason: 'grants survive a restart', inOrder: true },
  ...TIMES,
}

/** Every claim has its own slot in the server's queue, so locks are granted in strict arrival order. */
export const SINGLE_IN_ORDER: Topology<SingleSite> = {
  ...SINGLE_THAT_KEEPS,
  name: 'one server with persistence, without local handoff',
  start: () => deploy(KEEPS_DATA, { handOverLimit: 0 }),
  // A waiter that does not accept its grant within this time loses its turn, and a machine can stall for two seconds.
  ttlMs: 3_000,
}

export const SINGLE_THAT_FORGETS: Topology<SingleSite> = {
  name: 'one server without persistence',
  start: () => deploy(),
  faults: [EMPTIED, KILLED, STOPPED, CUT].map(toFault),
  guarantees: { exclusive: false, reason: 'a server that has lost a lock grants it again while the holder’s lease is still valid' },
  ...TIMES,
}
