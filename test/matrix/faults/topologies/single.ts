/** One server, which keeps its data through a restart, or does not. */

import { CUT, EMPTIED, GatedServer, type Harm, KEEPS_DATA, KILLED, RESET, SILENCED, STOPPED, WITHOUT_SCRIPTS } from './gated-server.js'
import type { Fault, Site, Topology } from './topology.js'

export interface SingleSite extends Site {
  readonly gated: GatedServer
}

async function startSite(args: readonly string[] = [], options: Readonly<Record<string, unknown>> = {}): Promise<SingleSite> {
  const gated = await GatedServer.start(args)
  return {
    gated,
    source: { options: { nodes: [gated.proxy.port], ...options } },
    settled: async () => {},
    primaries: async () => [gated.server],
    close: () => gated.close(),
  }
}

const fault = (harm: Harm): Fault<SingleSite> => ({ what: `the server ${harm.what}`, strike: ({ gated }) => harm.do(gated) })

const TIMES = { ttlMs: 2_000, recoverMs: 5_000 } as const

export const SINGLE_THAT_KEEPS: Topology<SingleSite> = {
  name: 'one server that keeps its data',
  start: () => startSite(KEEPS_DATA),
  faults: [KILLED, STOPPED, CUT, RESET, SILENCED, WITHOUT_SCRIPTS].map(fault),
  promises: { exclusive: true, because: 'what was granted is still known after a restart', inOrder: true },
  ...TIMES,
}

/** Each claim has a place of its own in the server's queue: what is granted first is what came first, without exception. */
export const SINGLE_IN_ORDER: Topology<SingleSite> = {
  ...SINGLE_THAT_KEEPS,
  name: 'one server that keeps its data, with nothing handed on inside a process',
  start: () => startSite(KEEPS_DATA, { handOverLimit: 0 }),
  // Who takes its grant no sooner loses its turn, and a machine may stand still for two seconds.
  ttlMs: 3_000,
}

export const SINGLE_THAT_FORGETS: Topology<SingleSite> = {
  name: 'one server that forgets',
  start: () => startSite(),
  faults: [EMPTIED, KILLED, STOPPED, CUT].map(fault),
  promises: { exclusive: false, because: 'a server that has forgotten a lock grants it again while its holder still counts on its lease' },
  ...TIMES,
}
