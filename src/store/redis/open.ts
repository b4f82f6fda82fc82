/** Makes the store that the options for Redis mean, with a client of the caller or one of our own. */

import { LockOptionError } from '../../errors.js'
import type { LockStore } from '../store.js'
import { toRedisClient } from './clients/detect.js'
import { createOwnedClient } from './clients/own/client.js'
import type { RedisSettings } from './options/redis-options.js'
import type { RedisTarget } from './options/servers.js'
import { RedisStore } from './redis-store.js'
import { SetnxStore } from './setnx-store.js'
import { NodesStore } from './topology/nodes-store.js'

export function openRedis({ protocol, pollMs, servers, client, sentinelName, promoteAfterMs, ...common }: RedisSettings): LockStore {
  if (protocol === 'setnx') {
    const only = servers === undefined ? toRedisClient(client) : createOwnedClient(servers.nodes[0] as RedisTarget)
    if (only.isCluster) throw new LockOptionError('protocol', 'setnx', 'works on one server, and the client is of a Cluster')
    return new SetnxStore({ ...common, client: only, pollMs })
  }
  if (servers === undefined) return new RedisStore({ ...common, client: toRedisClient(client) })
  return new NodesStore({ ...common, ...servers, sentinelName, promoteAfterMs })
}
