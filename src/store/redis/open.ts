/** Creates the Redis store for validated options, on an external client or on built-in connections. */

import { LockOptionError } from '../../errors.js'
import { lazy } from '../../util/lazy.js'
import type { LockStore } from '../store.js'
import { createBuiltinClient } from './clients/builtin/client.js'
import type { RedisSettings } from './options/redis-options.js'
import type { RedisTarget } from './options/targets.js'
import { RedisStore } from './redis-store.js'

const detect = lazy((): typeof import('./clients/detect.js') => require('./clients/detect.js'))
const setnx = lazy((): typeof import('./setnx-store.js') => require('./setnx-store.js'))
const discovery = lazy((): typeof import('./topology/discovering-store.js') => require('./topology/discovering-store.js'))

export function openRedisStore({ protocol, pollMs, servers, client, sentinelName, promoteAfterMs, ...common }: RedisSettings): LockStore {
  if (protocol === 'setnx') {
    const redisClient = servers === undefined ? detect().adaptClient(client) : createBuiltinClient(servers.nodes[0] as RedisTarget)
    if (redisClient.isCluster)
      throw new LockOptionError('protocol', 'setnx', 'requires a single server, but the client is a Cluster client')
    return new (setnx().SetnxStore)({ ...common, client: redisClient, pollMs })
  }
  if (servers === undefined) return new RedisStore({ ...common, client: detect().adaptClient(client) })
  return new (discovery().DiscoveringStore)({ ...common, ...servers, sentinelName, promoteAfterMs })
}
