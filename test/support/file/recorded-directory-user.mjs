// @ts-check
/** Uses the data that `test/released/directories/program.mjs` has stored, and reports what it finds. */

import { createLocksmith } from 'halocksmith'
import { createRateLimiter } from 'halocksmith/rate-limit'
import { args, send } from '../processes/workers/channel.mjs'

const locksmith = createLocksmith({ url: `file:${args.dir}` })

/** @param {string} name */
async function describeHolder(name) {
  const [holder] = (await locksmith.query({ name })).held
  const isFree = (await locksmith.tryAcquire(name)) !== null
  return { ...holder, isFree }
}

/** @param {Promise<import('halocksmith').HeldLock>} restoring */
async function releaseRestored(restoring) {
  const lock = await restoring
  return { fencingToken: lock.fencingToken, ...(await lock.release()) }
}

async function useQuota() {
  const limiter = createRateLimiter(locksmith, 'api', { windowMs: 3_600_000, maxWeight: 100 })
  const ranWith = async (/** @type {number} */ weight) => (await limiter.tryUsing({ weight }, () => {})).ran
  return { ranWith21: await ranWith(21), ranWith20: await ranWith(20) }
}

const found = {
  // This comes first, because every other request records a later time.
  nextToken: await locksmith.using('released', (lock) => lock.fencingToken),
  result: await locksmith.once('result', () => 'computed again'),
  given: await describeHolder('given'),
  restoredGiven: await releaseRestored(locksmith.restore(args.serialized)),
  heldIsFree: await locksmith.using('held', { waitMs: 20_000 }, () => true),
  ...(args.hasOwners && {
    cart: await describeHolder('cart'),
    restoredCart: await releaseRestored(locksmith.restore({ name: 'cart', owner: 'run-1' })),
    quota: await useQuota(),
  }),
}
send({ type: 'found', found })
