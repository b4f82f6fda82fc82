/** Topologies whose servers stay healthy, while some processes are slow and lose locks without noticing it immediately. */

import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith, isLockError } from 'halocksmith'
import { CLUSTER_BUILTIN } from './cluster.js'
import { deployPostgres, POSTGRES, type PostgresDeployment } from './postgres.js'
import { QUORUM } from './quorum.js'
import { SINGLE_VOLATILE, type SingleDeployment } from './single.js'
import { SQLITE } from './sqlite.js'
import type { Deployment, Fault, Topology } from './topology.js'

/** Two thirds of this exceed the 5 s for which a store keeps an unconfirmed grant. */
const TTL_MS = 9_000
/** The delay of a slow connection in each direction. */
export const DELAY_MS = 15
/** With the default of 50 ms, a slow process would rarely hand off a lock that it has lost. */
const HAND_OVER_MS = 5_000
/** Allows for a few blocked holders in a row. A run must last longer to find a waiter that starves. */
const SERVED_WITHIN_MS = 15_000
const LOSS_INTERVAL_MS = 60
/** The other names keep their guarantee of mutual exclusion. */
const REVOKED_NAMES = ['stock', 'page', 'seats']

/** Repeats `action` until the returned function is called, which rejects if the action has failed. */
function repeat(action: () => Promise<unknown>): () => Promise<void> {
  let isStopped = false
  const finished = (async () => {
    for (; !isStopped; await delay(LOSS_INTERVAL_MS, undefined, { ref: false })) await action()
  })()
  finished.catch(() => {})
  return () => {
    isStopped = true
    return finished
  }
}

const FORCE_RELEASED: Fault = {
  description: 'locks are force-released',
  async inject({ source }) {
    const operator = createLocksmith(source.options)
    const release = (name: string) =>
      operator.forceRelease(name).catch((error) => {
        // A request can time out on an overloaded machine.
        if (!isLockError(error, 'LOCK_UNAVAILABLE')) throw error
      })
    const stop = repeat(() => Promise.all(REVOKED_NAMES.map(release)))
    return () => stop().finally(() => operator.close())
  },
}

const KEYS_DELETED: Fault<SingleDeployment> = {
  description: 'keys are deleted',
  async inject({ proxied: { server } }) {
    const keys = REVOKED_NAMES.map((name) => `__halocksmith:{${name}}`)
    // Token order assumes that the clock advances by 1 ms between the grants. The loop occupies the server for several times that long.
    return repeat(() => server.command('EVAL', "for i = 1, 2e6 do end return redis.call('DEL', unpack(KEYS))", keys.length, ...keys))
  },
}

const ROWS_DELETED: Fault<PostgresDeployment> = {
  description: 'rows are deleted',
  inject: async ({ server }) =>
    repeat(async () => {
      // One row per statement, which cannot deadlock with a batch.
      for (const name of REVOKED_NAMES) await server.query(`DELETE FROM halocksmith.halocksmith WHERE name LIKE '%${name}'`)
    }),
}

export function withSlowProcesses<S extends Deployment>(topology: Topology<S>): Topology<S> {
  return {
    ...topology,
    name: `${topology.name}, with slow processes`,
    async start() {
      const deployment = await topology.start()
      const source = deployment.slowSource ?? deployment.source
      return { ...deployment, slowSource: { ...source, options: { ...source.options, handOverMs: HAND_OVER_MS } } }
    },
    faults: [FORCE_RELEASED],
    guarantees: { exclusive: true, reason: 'no server fails', revokedNames: REVOKED_NAMES },
    // Local handoffs need several claims of one process on the same name.
    extraContended: [{ names: ['stock'], holdMs: [1, 5], weight: 30 }],
    blocks: true,
    ttlMs: TTL_MS,
    recoverMs: TTL_MS + topology.recoverMs,
  }
}

function withDataLoss<S extends Deployment>(topology: Topology<S>, fault: Fault<S>, tokenGapMs: number): Topology<S> {
  return {
    ...topology,
    name: `${topology.name} and data loss`,
    faults: [...topology.faults, fault],
    guarantees: { ...topology.guarantees, tokenGapMs },
  }
}

/** Nothing fails. The fast processes keep a semaphore busy, so that its state changes all the time. */
export function withProgress<S extends Deployment>(topology: Topology<S>): Topology<S> {
  return {
    ...topology,
    name: `${topology.name}, with slow processes and no failure`,
    faults: [],
    guarantees: { exclusive: true, reason: 'nothing fails', servedWithinMs: SERVED_WITHIN_MS },
    extraContended: [{ names: ['pool'], recipe: { kind: 'semaphore', limit: 16 }, holdMs: [1, 5], weight: 1_000 }],
    blocks: true,
    ttlMs: TTL_MS,
    recoverMs: SERVED_WITHIN_MS,
  }
}

async function deployRedis(): Promise<SingleDeployment> {
  const deployment = await SINGLE_VOLATILE.start()
  const { server, proxy } = deployment.proxied
  proxy.delay(DELAY_MS)
  return { ...deployment, source: { options: { nodes: [server.port] } }, slowSource: deployment.source }
}

async function deployDelayedPostgres(): Promise<PostgresDeployment> {
  const deployment = await deployPostgres()
  deployment.proxy.delay(DELAY_MS)
  return { ...deployment, source: { options: { url: deployment.server.url() } }, slowSource: deployment.source }
}

export const SQLITE_SLOW = withSlowProcesses(SQLITE)
export const POSTGRES_SLOW = withSlowProcesses({ ...POSTGRES, start: deployDelayedPostgres })
export const SINGLE_SLOW = withSlowProcesses({ ...SINGLE_VOLATILE, name: 'one Redis server', start: deployRedis })
export const CLUSTER_SLOW = withSlowProcesses(CLUSTER_BUILTIN)
export const QUORUM_SLOW = withSlowProcesses(QUORUM)
export const POSTGRES_DATA_LOSS = withDataLoss(POSTGRES_SLOW, ROWS_DELETED, 100)
export const SINGLE_DATA_LOSS = withDataLoss(SINGLE_SLOW, KEYS_DELETED, 1)
export const SQLITE_PROGRESS = withProgress(SQLITE)
export const POSTGRES_PROGRESS = withProgress({ ...POSTGRES, start: deployDelayedPostgres })
export const SINGLE_PROGRESS = withProgress({ ...SINGLE_VOLATILE, name: 'one Redis server', start: deployRedis })
