// A prefix with an unexpanded variable causes a warning, and is used as it is.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith, type LockWarning } from 'halocksmith'

const warnings: LockWarning[] = []
const options = { url: process.env.REDIS_URL, prefix: '$TENANT:', onWarning: (warning: LockWarning) => void warnings.push(warning) }
const [first, second] = [createLocksmith(options), createLocksmith(options)]
const name = randomUUID()

await first.using(name, async () => assert.equal(await second.tryAcquire(name), null))
assert.ok(warnings.some(({ code }) => code === 'NAMESPACE'))
await Promise.all([first.close(), second.close()])
console.log('ok')
