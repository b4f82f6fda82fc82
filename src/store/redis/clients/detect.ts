/** Finds out which library a caller's client is from, by its methods. Class names don't help: "Class", "Commander", "EventEmitter". */

import { readOption } from '../../../checks.js'
import { LockOptionError } from '../../../errors.js'
import { lazy } from '../../../util/lazy.js'
import type { RedisClient } from './client.js'
import type { GlideClient } from './glide/library.js'
import type { IoredisCluster } from './ioredis/cluster.js'
import type { IoredisClient } from './ioredis/transport.js'
import type { LegacyClient } from './legacy/client.js'
import type { NodeRedisCluster } from './node-redis/cluster.js'
import type { NodeRedisSentinel } from './node-redis/sentinel.js'
import type { NodeRedisClient } from './node-redis/transport.js'

const glideClient = lazy((): typeof import('./glide/client.js') => require('./glide/client.js'))
const glideCluster = lazy((): typeof import('./glide/cluster.js') => require('./glide/cluster.js'))
const ioredisClient = lazy((): typeof import('./ioredis/client.js') => require('./ioredis/client.js'))
const ioredisCluster = lazy((): typeof import('./ioredis/cluster.js') => require('./ioredis/cluster.js'))
const legacyClient = lazy((): typeof import('./legacy/client.js') => require('./legacy/client.js'))
const nodeRedisClient = lazy((): typeof import('./node-redis/client.js') => require('./node-redis/client.js'))
const nodeRedisCluster = lazy((): typeof import('./node-redis/cluster.js') => require('./node-redis/cluster.js'))
const nodeRedisSentinel = lazy((): typeof import('./node-redis/sentinel.js') => require('./node-redis/sentinel.js'))

const ACCEPTED = 'a client of redis, @redis/client, ioredis, iovalkey or @valkey/valkey-glide'

/** Why an object of a client library can't be used as a client. */
export interface UnsupportedClient {
  /** The reason, to be put behind the name of the option. */
  readonly reason: string
}

/** How to make an adapter to a client, or the reason why there is none. */
type ClientDetection = { readonly createAdapter: (client: never) => RedisClient } | UnsupportedClient

/**
 * Makes the adapter to a caller's client. An adapter of the caller's own is returned as it is.
 *
 * @param option the option's name, for the error. Default `client`
 * @throws LockOptionError the value is no supported client. The error says what it is, and what to pass instead
 */
export function toRedisClient(client: unknown, option = 'client'): RedisClient {
  return readOption(option, client, () => {
    const kind = kindOfAny(client)
    if ('reason' in kind) throw new LockOptionError(option, client, kind.reason)
    return kind.createAdapter(client as never)
  })
}

/** Checks whether an object that was passed as another option is a client. Undefined: it is not from a client library. */
export function recognizeClient(value: object): 'client' | UnsupportedClient | undefined {
  const kind = kindOf(new ObjectInspector(value))
  return kind === undefined || 'reason' in kind ? kind : 'client'
}

function kindOfAny(client: unknown): ClientDetection {
  if (typeof client === 'function') return refused('a function or a class', 'pass the client that it makes')
  if (Array.isArray(client)) return refused('an array', 'pass one client, or the addresses of several servers as nodes')
  if (typeof client !== 'object' || client === null) return { reason: `must be ${ACCEPTED}` }
  const kind = kindOf(new ObjectInspector(client))
  if (kind !== undefined) return kind
  // It may be an object around a client, such as a provider of a framework.
  const inside = Object.entries(client).find(([, one]) => typeof one === 'object' && one !== null && recognizeClient(one) === 'client')
  return { reason: inside === undefined ? `must be ${ACCEPTED}` : `is no client, but has one: pass its member ${inside[0]}` }
}

/** Undefined: it is from no client library. The order matters, because newer libraries have almost all names of the older ones. */
function kindOf(client: ObjectInspector): ClientDetection | undefined {
  if (client.hasMethods('command', 'keepProcessAlive')) return { createAdapter: (port: RedisClient) => port }
  if (client.hasMethods('then')) return refused('a promise', `await it, and pass ${ACCEPTED}`)
  if (client.hasMethods('customCommand')) {
    if (client.hasMethods('invokeScriptWithRoute'))
      return { createAdapter: (glide: GlideClient) => new (glideCluster().GlideClusterAdapter)(glide) }
    return { createAdapter: (glide: GlideClient) => new (glideClient().GlideAdapter)(glide) }
  }
  if (client.hasMethods('callBuffer', 'defineCommand')) {
    if (client.getProperty('isCluster') === true)
      return { createAdapter: (cluster: IoredisCluster) => new (ioredisCluster().IoredisClusterAdapter)(cluster) }
    return { createAdapter: (ioredis: IoredisClient) => new (ioredisClient().IoredisAdapter)(ioredis) }
  }
  if (client.hasMethods('execute') && client.hasProperty('totalClients')) {
    return refused('a node-redis pool', `a pool can't hear messages: pass ${ACCEPTED}`)
  }
  if (client.hasMethods('sendCommand') && (client.hasProperty('isOpen') || client.hasMethods('sSubscribe'))) {
    if (client.hasMethods('getSentinelNode'))
      return { createAdapter: (sentinel: NodeRedisSentinel) => new (nodeRedisSentinel().NodeRedisSentinelAdapter)(sentinel) }
    if (client.hasMethods('getSlotRandomNode'))
      return { createAdapter: (cluster: NodeRedisCluster) => new (nodeRedisCluster().NodeRedisClusterAdapter)(cluster) }
    return { createAdapter: (nodeRedis: NodeRedisClient) => new (nodeRedisClient().NodeRedisAdapter)(nodeRedis) }
  }
  if (client.hasMethods('send_command') || client.hasProperty('haredis_version'))
    return { createAdapter: (legacy: LegacyClient) => new (legacyClient().LegacyAdapter)(legacy) }
  if (client.hasMethods('sendCommand', 'multi'))
    return refused("a node-redis client's legacy() view", 'pass the client that legacy() was called on')
  if (client.hasMethods('send', 'duplicate') && client.hasProperty('connected')) {
    return refused("Bun's RedisClient", `which never subscribes again after a lost connection: pass ${ACCEPTED}`, ', ')
  }
  return client.hasMethods('createClient') ? refused('a module', `pass ${ACCEPTED}`) : undefined
}

const refused = (what: string, reason: string, joint = ': '): ClientDetection => ({ reason: `is ${what}${joint}${reason}` })

/** Looks at an object without calling its methods. Only its getters run. */
class ObjectInspector {
  constructor(private readonly target: object) {}

  hasMethods(...names: string[]): boolean {
    return names.every((name) => typeof this.getProperty(name) === 'function')
  }

  hasProperty(name: string): boolean {
    return name in this.target
  }

  getProperty(name: string): unknown {
    return (this.target as Record<string, unknown>)[name]
  }
}
