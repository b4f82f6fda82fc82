// A daily job becomes hourly. The application reacts to the warning by forgetting the last run.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocksmith, type LockWarning } from 'halocksmith'

const name = randomUUID()
const codes: LockWarning['code'][] = []
const before = createLocksmith({ url: process.env.REDIS_URL })
await before.once(name, { everyMs: 86_400_000 }, () => 'daily')
await before.close()

const locksmith = createLocksmith({ url: process.env.REDIS_URL, onWarning: ({ code }) => void codes.push(code) })
const runHourly = () => locksmith.once(name, { everyMs: 3_600_000 }, () => 'hourly')
assert.equal(await runHourly(), 'daily')
while (!codes.includes('JOB_SKIPPED')) await sleep(10)
assert.equal(await locksmith.forget(name), true)
assert.equal(await runHourly(), 'hourly')
await locksmith.close()
console.log('ok')
