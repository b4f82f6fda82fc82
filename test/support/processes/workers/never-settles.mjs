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

/**
 * Acquires a lock and drops the reference. Resolves when the lock has been garbage-collected and its lease has expired.
 *
 * @param {string} name
 */
async function acquireAndDrop(name) {
  await (async () => void (await locksmith.acquire(name)))()
  for (;;) {
    await delay(20)
    globalThis.gc?.()
    if ((await locksmith.query({ name })).held.length === 0) return
  }
}

// The second lock is acquired after a garbage collection, so waiting for it adds one more full lease.
for (const name of ['first', 'second']) await acquireAndDrop(name)
const { held } = await locksmith.query()
send({ type: 'done', held: held.map(({ name }) => name).sort() })
await locksmith.close()
disconnect()
