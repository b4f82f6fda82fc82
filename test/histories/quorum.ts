/** Five independent primaries, of which only a minority fails at a time. */

import { setTimeout as delay } from 'node:timers/promises'
import type { Random } from '../support/util/random.mjs'
import { BLACK_HOLE, CUT, KILLED, PERSISTENCE_ARGS, ProxiedServer, RESTARTED_EMPTY, type ServerFault, STOPPED } from './proxied-server.js'
import type { Deployment, Fault, Topology } from './topology.js'

interface QuorumDeployment extends Deployment {
  /** Four servers with persistence, followed by one without. */
  readonly persistent: readonly ProxiedServer[]
  readonly volatile: ProxiedServer
}

const PERSISTENT_COUNT = 4

async function deploy(): Promise<QuorumDeployment> {
  const [volatile, ...persistent] = await Promise.all([
    ProxiedServer.start(),
    ...Array.from({ length: PERSISTENT_COUNT }, () => ProxiedServer.start(PERSISTENCE_ARGS)),
  ])
  const all = [...persistent, volatile]
  return {
    persistent,
    volatile,
    source: { options: { nodes: all.map(({ proxy }) => proxy.port) } },
    waitUntilStable: async () => {},
    // Each server's voter record.
    allowedKeys: ['__halocksmith:voter'],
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
function createMinorityFault(label: string, ...faults: readonly ServerFault[]): Fault<QuorumDeployment> {
  return {
    description: `${label}: ${faults.map((fault) => fault.description).join(' and ')}`,
    async inject({ persistent }, random: Random) {
      const victims = random.shuffle(persistent)
      const recoveries = await Promise.all(faults.map((fault, i) => fault.inject(victims[i] as ProxiedServer)))
      return async () => void (await Promise.all(recoveries.map((recover) => recover())))
    },
  }
}

/** Always hits the same server: it is quarantined for the longest lease that it may have granted, and the others have to keep voting. */
const DATA_LOST: Fault<QuorumDeployment> = {
  description: `one of five ${RESTARTED_EMPTY.description}`,
  inject: ({ volatile }) => RESTARTED_EMPTY.inject(volatile),
}

/** Hits the same server, which loses the grants that it made after the snapshot. */
const OLD_SNAPSHOT: Fault<QuorumDeployment> = {
  description: 'one of five restarted with a snapshot that is a second old',
  async inject({ volatile: { server } }) {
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
    createMinorityFault('two of five', CUT, BLACK_HOLE),
    createMinorityFault('two of five', KILLED, STOPPED),
  ],
  guarantees: { exclusive: true, reason: 'any two majorities share a server, which either has all its data or does not vote' },
  semaphores: false,
  ttlMs: 3_000,
  once: false,
  recoverMs: 3_000,
}
