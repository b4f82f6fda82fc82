/** Five independent primaries, of which only a minority fails at a time. */

import { setTimeout as delay } from 'node:timers/promises'
import type { Random } from '../../../support/util/random.mjs'
import { CUT, EMPTIED, GatedServer, type Harm, KEEPS_DATA, KILLED, SILENCED, STOPPED } from './gated-server.js'
import type { Fault, Site, Topology } from './topology.js'

interface QuorumDeployment extends Site {
  /** Four servers with persistence, followed by one without. */
  readonly persistent: readonly GatedServer[]
  readonly volatile: GatedServer
}

const PERSISTENT_COUNT = 4

async function deploy(): Promise<QuorumDeployment> {
  const [volatile, ...persistent] = await Promise.all([
    GatedServer.start(),
    ...Array.from({ length: PERSISTENT_COUNT }, () => GatedServer.start(KEEPS_DATA)),
  ])
  const all = [...persistent, volatile]
  return {
    persistent,
    volatile,
    source: { options: { nodes: all.map(({ proxy }) => proxy.port) } },
    settled: async () => {},
    // Each server's voter record.
    ownKeys: ['__halocksmith:voter'],
    // The server without persistence is omitted: it may have restarted from an old snapshot, whose keys stay until it votes again after 30
    // s.
    primaries: async () => persistent.map(({ server }) => server),
    close: async () => void (await Promise.all(all.map((server) => server.close()))),
  }
}

/**
 * Injects one fault each into one or two servers. A server that restarted empty is quarantined for a while, and two more faults then leave
 * no majority.
 */
function createMinorityFault(what: string, ...faults: readonly Harm[]): Fault<QuorumDeployment> {
  return {
    what: `${what}: ${faults.map((fault) => fault.what).join(' and ')}`,
    async strike({ persistent }, random: Random) {
      const victims = random.shuffle(persistent)
      const recoveries = await Promise.all(faults.map((fault, i) => fault.do(victims[i] as GatedServer)))
      return async () => void (await Promise.all(recoveries.map((recover) => recover())))
    },
  }
}

/** Always hits the same server: it is quarantined for the longest lease that it may have granted, and the others have to keep voting. */
const DATA_LOST: Fault<QuorumDeployment> = { what: `one of five ${EMPTIED.what}`, strike: ({ volatile }) => EMPTIED.do(volatile) }

/** Hits the same server, which loses the grants that it made after the snapshot. */
const OLD_SNAPSHOT: Fault<QuorumDeployment> = {
  what: 'one of five restarted with a snapshot that is a second old',
  async strike({ volatile: { server } }) {
    await server.command('SAVE')
    await delay(1_000)
    await server.kill()
    return () => server.start()
  },
}

export const QUORUM: Topology<QuorumDeployment> = {
  name: 'a quorum of five',
  start: deploy,
  faults: [
    DATA_LOST,
    OLD_SNAPSHOT,
    createMinorityFault('one of five', KILLED),
    createMinorityFault('one of five', STOPPED),
    createMinorityFault('two of five', CUT, SILENCED),
    createMinorityFault('two of five', KILLED, STOPPED),
  ],
  guarantees: { exclusive: true, reason: 'any two majorities share a server, which either has all its data or does not vote' },
  semaphores: false,
  ttlMs: 3_000,
  recoverMs: 3_000,
}
