// @ts-check
/**
 * Holds locks in callbacks that await an unreferenced promise that never settles. Run with --expose-gc. After collecting garbage for
 * longer than a lease, reports which locks are still held: `{ type: 'done', held }`.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'
import { args, disconnect, send } from './channel.mjs'

const locksmith = createLocksmith({ ...args.locksmith, ttlMs: 1_000 })

/** @returns {Promise<void>} */
const neverSettle = () => new Promise(() => {})
void locksmith.using('using', neverSettle)
void locksmith.lead('lead', neverSettle)
void locksmith.locks.request('request', neverSettle)

// Each lock expires a full lease after its grant. The second is acquired after a garbage collection.
for (const name of ['first', 'second']) {
  const lock = await locksmith.acquire(name, { autoExtend: false })
  while ((await locksmith.query({ name })).held.length > 0) {
    await delay(20)
    globalThis.gc?.()
  }
  await lock.release()
}
const { held } = await locksmith.query()
send({ type: 'done', held: held.map(({ name }) => name).sort() })
await locksmith.close()
disconnect()
