import { CLUSTER_BUILTIN, CLUSTER_IOREDIS, CLUSTER_LAGGING, CLUSTER_NODE_REDIS } from './cluster.js'
import { POSTGRES, POSTGRES_LAGGING } from './postgres.js'
import { QUORUM } from './quorum.js'
import { RECORD_TOPOLOGIES } from './records.js'
import { PROMOTED_BY_CLIENTS, SENTINELS_LAGGING, WITH_MIN_REPLICAS, WITH_SENTINELS, WITHOUT_SENTINELS } from './replicas.js'
import { SINGLE_IN_ORDER, SINGLE_PERSISTENT, SINGLE_VOLATILE } from './single.js'
import {
  CLUSTER_SLOW,
  POSTGRES_DATA_LOSS,
  POSTGRES_PROGRESS,
  POSTGRES_SLOW,
  QUORUM_SLOW,
  SINGLE_DATA_LOSS,
  SINGLE_PROGRESS,
  SINGLE_SLOW,
  SQLITE_PROGRESS,
  SQLITE_SLOW,
} from './slow.js'
import { SQLITE } from './sqlite.js'
import type { Topology } from './topology.js'

/** All topologies, by the name that selects them on the command line. */
export const TOPOLOGIES: Readonly<Record<string, Topology<any>>> = {
  single: SINGLE_PERSISTENT,
  'single-in-order': SINGLE_IN_ORDER,
  'single-forgetful': SINGLE_VOLATILE,
  sentinels: WITH_SENTINELS,
  'sentinels-confirmed': WITH_MIN_REPLICAS,
  'sentinels-lagging': SENTINELS_LAGGING,
  replicas: WITHOUT_SENTINELS,
  'replicas-promoted': PROMOTED_BY_CLIENTS,
  cluster: CLUSTER_BUILTIN,
  'cluster-lagging': CLUSTER_LAGGING,
  'cluster-node-redis': CLUSTER_NODE_REDIS,
  'cluster-ioredis': CLUSTER_IOREDIS,
  quorum: QUORUM,
  postgres: POSTGRES,
  'postgres-lagging': POSTGRES_LAGGING,
  sqlite: SQLITE,
  'sqlite-slow': SQLITE_SLOW,
  'postgres-slow': POSTGRES_SLOW,
  'single-slow': SINGLE_SLOW,
  'cluster-slow': CLUSTER_SLOW,
  'quorum-slow': QUORUM_SLOW,
  'postgres-data-loss': POSTGRES_DATA_LOSS,
  'single-data-loss': SINGLE_DATA_LOSS,
  'sqlite-progress': SQLITE_PROGRESS,
  'postgres-progress': POSTGRES_PROGRESS,
  'single-progress': SINGLE_PROGRESS,
  ...RECORD_TOPOLOGIES,
}

/** @throws Error if the name is unknown; the message lists the valid names */
export function getTopology(name: string): (typeof TOPOLOGIES)[string] {
  const topology = TOPOLOGIES[name]
  if (topology === undefined) throw new Error(`unknown topology "${name}"; valid names: ${Object.keys(TOPOLOGIES).join(', ')}`)
  return topology
}
