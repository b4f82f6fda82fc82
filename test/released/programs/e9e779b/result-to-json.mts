// Other callers of once() receive the Buffer, Date or Map that a toJSON() in its result returns.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith } from 'halocksmith'

const options = { url: process.env.REDIS_URL, prefix: `${randomUUID()}:` }
const [first, second] = [createLocksmith(options), createLocksmith(options)]
const expected = { bytes: Buffer.from('abc'), day: new Date(0), totals: new Map([['eur', 3]]) }
const result = Object.fromEntries(Object.entries(expected).map(([key, value]) => [key, { toJSON: () => value }]))

await first.once<unknown>('report', { keepMs: 60_000 }, () => result)
assert.deepEqual(await second.once<unknown>('report', () => assert.fail('ran twice')), expected)
await Promise.all([first.close(), second.close()])
console.log('ok')
