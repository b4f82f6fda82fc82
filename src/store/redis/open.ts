/** Creates the Redis store for validated options, on an external client or on built-in connections. */

import { LockOptionError } from '../../errors.js'
import { lazy } from '../../util/lazy.js'
import type { LockStore } from '../store.js'
import type { RedisSettings } from './options/redis-options.js'
import { RedisStore } from './redis-store.js'

const detect = lazy((): typeof import('./clients/detect.js') => require('./clients/detect.js'))
const discovery = lazy((): typeof import('./topology/discovering-store.js') => require('./topology/discovering-store.js'))

export function openRedisStore({ servers, client, sentinelName, promoteAfterMs, ...common }: RedisSettings): LockStore {
  if (servers !== undefined) return new (discovery().DiscoveringStore)({ ...common, ...servers, sentinelName, promoteAfterMs })

  if (common.protocol === 'setnx' && detect().isClusterClient(client)) {
    throw new LockOptionError('protocol', 'setnx', 'requires a single server, but the client is a Cluster client')
  }
  return new RedisStore({ ...common, client: detect().adaptClient(client) })
}
