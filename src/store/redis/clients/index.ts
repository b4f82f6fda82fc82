/**
 * `halocksmith/clients`: for writing an adapter to a Redis client library that is not supported. Pass the adapter as the option `client`.
 * `clientConformance` of `halocksmith/testing` checks it.
 */

import { preloadInJest } from '../../../util/lazy.js'

export type { ChannelListener, ClientErrorCode, ClientWarning, ConnectionListener, RedisClient, WakeKind } from './client.js'
export { ClientError, replyError } from './client.js'
export { toRedisClient } from './detect.js'
export { slotOf } from './shared/cluster/cluster-map.js'

preloadInJest()
