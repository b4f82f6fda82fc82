import { BY_IOREDIS, BY_NODE_REDIS, BY_NODES } from './cluster.js'
import { POSTGRES } from './postgres.js'
import { QUORUM } from './quorum.js'
import { CONFIRMED, PROMOTED_BY_CLIENTS, WITH_SENTINELS, WITHOUT_SENTINELS } from './replicas.js'
import { SINGLE_IN_ORDER, SINGLE_THAT_FORGETS, SINGLE_THAT_KEEPS } from './single.js'
import type { Topology } from './topology.js'

/** All topologies, by the name that selects them on the command line. */
export const TOPOLOGIES: Readonly<Record<string, Topology<any>>> = {
  single: SINGLE_THAT_KEEPS,
  'single-in-order': SINGLE_IN_ORDER,
  'single-forgetful': SINGLE_THAT_FORGETS,
  sentinels: WITH_SENTINELS,
  'sentinels-confirmed': CONFIRMED,
  replicas: WITHOUT_SENTINELS,
  'replicas-promoted': PROMOTED_BY_CLIENTS,
  cluster: BY_NODES,
  'cluster-node-redis': BY_NODE_REDIS,
  'cluster-ioredis': BY_IOREDIS,
  quorum: QUORUM,
  postgres: POSTGRES,
}

/** @throws Error if the name is unknown; the message lists the valid names */
export function topologyNamed(name: string): (typeof TOPOLOGIES)[string] {
  const topology = TOPOLOGIES[name]
  if (topology === undefined) throw new Error(`unknown topology "${name}"; valid names: ${Object.keys(TOPOLOGIES).join(', ')}`)
  return topology
}
