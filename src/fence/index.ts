/**
 * `halocksmith/fence`: rejects writes from a holder that has lost its lock, even if it was paused and has not noticed. `fence()` checks the
 * fencing token of writes to Redis. `guard()` checks the lock inside a PostgreSQL, MySQL or MongoDB transaction.
 */

export type { FencedReply } from './apply.js'
export { type Fence, fence } from './fence.js'
export { guard } from './guard.js'
