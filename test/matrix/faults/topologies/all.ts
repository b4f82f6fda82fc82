import { BY_IOREDIS, BY_NODE_REDIS, BY_NODES } from './cluster.js'
import { POSTGRES } from './postgres.js'
import { QUORUM } from './quorum.js'
import { CONFIRMED, PROMOTED_BY_CLIENTS, WITH_SENTINELS, WITHOUT_SENTINELS } from './replicas.js'
import { SINGLE_IN_ORDER, SINGLE_THAT_FORGETS, SINGLE_THAT_KEEPS } from './single.js'
import type { Topology } from './topology.js'

/** By the names under which they can be chosen. */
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

/** @throws Error when there is none of that name, with those that there are */
export function topologyNamed(name: string): (typeof TOPOLOGIES)[string] {
  const topology = TOPOLOGIES[name]
  if (topology === undefined) throw new Error(`no topology is called ${name}; there are: ${Object.keys(TOPOLOGIES).join(', ')}`)
  return topology
}
