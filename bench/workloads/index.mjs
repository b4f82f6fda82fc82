// @ts-check
/** What is measured: one file each. */
import * as capacity from './capacity.mjs'
import * as cluster from './cluster.mjs'
import * as commands from './commands.mjs'
import * as connections from './connections.mjs'
import * as fileCommand from './file-command.mjs'
import * as fileContention from './file-contention.mjs'
import * as fileCycle from './file-cycle.mjs'
import * as fileHandOver from './file-hand-over.mjs'
import * as fileHeld from './file-held.mjs'
import * as fileKilled from './file-killed.mjs'
import * as fileNames from './file-names.mjs'
import * as fileQueue from './file-queue.mjs'
import * as fileWaiters from './file-waiters.mjs'
import * as handOver from './hand-over.mjs'
import * as idleWaiters from './idle-waiters.mjs'
import * as imports from './import.mjs'
import * as latency from './latency.mjs'
import * as lead from './lead.mjs'
import * as manyProcesses from './many-processes.mjs'
import * as memory from './memory.mjs'
import * as network from './network.mjs'
import * as once from './once.mjs'
import * as oneProcess from './one-process.mjs'
import * as postgresBloat from './postgres-bloat.mjs'
import * as postgresContention from './postgres-contention.mjs'
import * as postgresCycle from './postgres-cycle.mjs'
import * as postgresHandOver from './postgres-hand-over.mjs'
import * as postgresNames from './postgres-names.mjs'
import * as postgresOnce from './postgres-once.mjs'
import * as postgresQueue from './postgres-queue.mjs'
import * as postgresWaiters from './postgres-waiters.mjs'
import * as quorum from './quorum.mjs'
import * as released from './released.mjs'
import * as scale from './scale.mjs'
import * as semaphore from './semaphore.mjs'
import * as serverTime from './server-time.mjs'
import * as storeCapacity from './store-capacity.mjs'
import * as stores from './stores.mjs'
import * as throughput from './throughput.mjs'

/** @typedef {'full' | 'quick' | 'tiny'} Effort how much is measured; `tiny` only shows that it runs */

/**
 * @typedef {object} Bench what a workload is given
 * @property {import('../../scripts/redis-server.mjs').RedisServer} server of its own, and empty
 * @property {Effort} effort
 * @property {() => Promise<import('../../scripts/redis-server.mjs').RedisServer>} startServer another one; ends with the workload at the latest
 * @property {(options?: import('../harness/postgres-server.mjs').StartOptions) => Promise<import('../harness/postgres-server.mjs').PostgresServer>} startPostgres
 *   likewise; none is there from the beginning
 * @property {(setups: readonly object[]) => Promise<import('../harness/workers.mjs').Worker[]>} startWorkers one for each setup. Those
 *   that the workload does not stop end with it
 * @property {number} [names] how many names are used once; default: as the effort says
 * @property {number} [cycles] how often one name is used; default: as the effort says
 */

/**
 * @typedef {object} Result
 * @property {import('../harness/table.mjs').Table[]} tables
 * @property {import('../harness/table.mjs').Figure[]} figures
 * @property {readonly string[]} [notes] who is left out, and why
 * @property {object} numbers for a file, with units in the names
 */

/**
 * @typedef {object} Workload
 * @property {string} name as in `--only`
 * @property {string} title
 * @property {boolean} [isForPlanning] left out of a quick run, unless `--only` names it
 * @property {(bench: Bench) => Promise<Result>} run in the parent: plays the workers, and makes something of what they measured
 * @property {(setup: any) => Promise<Record<string, (argument: any) => unknown>>} makeWorker in a worker: functions that the parent
 *   calls; `close` is called at the end
 */

/** @type {Readonly<Record<string, readonly Workload[]>>} those that one word stands for */
export const groups = {
  stores: [stores, storeCapacity],
  file: [fileCycle, fileCommand, fileHandOver, fileContention, fileWaiters, fileKilled, fileHeld, fileQueue, fileNames],
  postgres: [
    postgresCycle,
    postgresHandOver,
    postgresContention,
    postgresOnce,
    postgresWaiters,
    postgresQueue,
    postgresNames,
    postgresBloat,
  ],
}

/** @type {readonly Workload[]} */
export const workloads = [
  latency,
  network,
  released,
  throughput,
  serverTime,
  oneProcess,
  manyProcesses,
  semaphore,
  commands,
  handOver,
  idleWaiters,
  lead,
  once,
  quorum,
  scale,
  memory,
  connections,
  capacity,
  cluster,
  imports,
  ...Object.values(groups).flat(),
]
