/** A single server, with or without persistence. */

import { until } from '../support/util/until.js'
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

const FLUSH_COUNT = 10
const FLUSH_GAP_MS = [0, 200] as const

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

const RESTARTED_UNNOTICED: Fault<SingleDeployment> = {
  description: 'the server restarts without data while two processes are stopped',
  async inject({ proxied: { server } }, _random, processes) {
    const resume = await processes.stopHalf()
    await server.restart()
    return resume
  },
}

async function waitForSubscribers({ server }: ProxiedServer, count: number): Promise<void> {
  const haveSubscribed = async () => (await server.command('PUBSUB', 'NUMSUB', '__halocksmith:grace:0'))[1] >= count
  // Without a grace period, nobody subscribes.
  const hasGraceRecord = async () => (await server.command('EXISTS', '__halocksmith:{0}:grace')) === 1
  await until(async () => (await haveSubscribed()) || !(await hasGraceRecord()), { description: 'all processes have reconnected' })
}

/** Token order assumes that the clock advances by 1 ms between the grants. The loop occupies the server for several times that long. */
const flush = ({ server }: ProxiedServer) => server.command('EVAL', "for i = 1, 2e6 do end return redis.call('FLUSHDB')", 0)

/** The guarantee does not cover a holder that is disconnected at a flush. */
export const FLUSHED: Fault<SingleDeployment> = {
  description: 'the server is flushed several times',
  async inject({ proxied }, random, processes) {
    await waitForSubscribers(proxied, processes.count)
    for (let count = 0; count < FLUSH_COUNT; count++) {
      await flush(proxied)
      await processes.runFor(random.intInRange(FLUSH_GAP_MS))
    }
    return () => {}
  },
}

const FLUSHED_UNNOTICED: Fault<SingleDeployment> = {
  description: 'the server is flushed while two processes are stopped',
  async inject({ proxied }, _random, processes) {
    await waitForSubscribers(proxied, processes.count)
    const resume = await processes.stopHalf()
    await flush(proxied)
    return resume
  },
}

export const SINGLE_VOLATILE: Topology<SingleDeployment> = {
  name: 'one server without persistence',
  start: () => deploy(),
  faults: [...[RESTARTED_EMPTY, KILLED, STOPPED, CUT].map(toFault), RESTARTED_UNNOTICED, FLUSHED, FLUSHED_UNNOTICED],
  guarantees: { exclusive: true, reason: 'no grant is used until the lost leases have ended', needsGracePeriod: true, tokenGapMs: 1 },
  ...TIMES,
}
