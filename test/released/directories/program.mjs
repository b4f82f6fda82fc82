// @ts-check
/**
 * The program that `record.mjs` runs on a released version. It stores each kind of data that the version has, as the host `host`, and
 * prints what a later process needs to know about it.
 *
 *   node program.mjs <entry point> <directory> close|crash
 */

import { writeSync } from 'node:fs'
import { createRequire } from 'node:module'
import os from 'node:os'

const HOUR_MS = 3_600_000

const [entryPoint = '', dir, end] = process.argv.slice(2)
os.hostname = () => 'host'
const require = createRequire(entryPoint)
/** Locks with an owner came with the rate limiter. */
const hasOwners = './rate-limit' in require('../package.json').exports

const locksmith = require('halocksmith').createLocksmith({ url: `file:${dir}`, name: 'recorder' })
await locksmith.once('result', { keepMs: HOUR_MS }, () => ({ at: new Date(5), ids: new Set([1n]) }))
const given = await locksmith.acquire('given', { ttlMs: HOUR_MS, metadata: { job: '7' } })
const serialized = given.serialize()
const cart = hasOwners ? await locksmith.acquire('cart', { owner: 'run-1', ttlMs: HOUR_MS }) : undefined
if (hasOwners) {
  const limiter = require('halocksmith/rate-limit').createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, maxWeight: 100 })
  for (const weight of [30, 50]) await limiter.using({ weight }, () => {})
}

await locksmith.acquire('held')
locksmith.acquire('held').catch(() => {})
// Lets the version finish the writes that it does not await, and puts the last token well after the first record of the time.
await new Promise((resolve) => setTimeout(resolve, 2_000))
// The release deletes the state, and with it the highest token.
const released = await locksmith.acquire('released')
await released.release()
writeSync(1, JSON.stringify({ serialized, tokens: { given: given.fencingToken, cart: cart?.fencingToken, last: released.fencingToken } }))

if (end === 'crash') process.kill(process.pid, 'SIGKILL')
await locksmith.close()
