/**
 * `halocksmith/fence`: refuses late writes of a holder that has lost its lock, even if it was paused and has not noticed. In Redis, writes
 * carry the lock's fencing token. In PostgreSQL, the transaction checks who has the lock.
 */

export type { FencedReply } from './apply.js'
export { type Fence, fence } from './fence.js'
export { guard } from './guard.js'
