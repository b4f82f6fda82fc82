/**
 * Entry point `halocksmith/clients`: types and helpers for writing an adapter for an unsupported Redis client library. Pass the adapter as
 * the `client` option, and test it with `clientConformance` from `halocksmith/testing`.
 */

import { preloadInJest } from '../../../util/lazy.js'

export type { ChannelListener, ClientErrorCode, ClientWarning, ConnectionListener, RedisClient, WakeKind } from './client.js'
export { ClientError, replyError } from './client.js'
export { toRedisClient } from './detect.js'
export { slotOf } from './shared/cluster/cluster-map.js'

preloadInJest()
