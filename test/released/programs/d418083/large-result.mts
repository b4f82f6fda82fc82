// With `keepMs`, each caller runs the callback if its result is too large to store.

import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'

const locksmiths = [1, 2].map(() => createLocksmith({ url: process.env.REDIS_URL, onWarning() {} }))
const name = `export:${process.pid}`
for (const locksmith of locksmiths) {
  const report = await locksmith.once(name, { keepMs: 60_000 }, () => Buffer.alloc(600_000))
  assert.equal(report.length, 600_000)
  await locksmith.close()
}
console.log('ok')
