// The types of skipped results and lost locks, on the SQLite store.

import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith, isLockError, type LockLostError, type Locksmith, type TryResult } from 'halocksmith'

const locksmith = createLocksmith({ url: 'file:.locks' })
const wrapper: Pick<Locksmith, 'tryOnce'> = { tryOnce: async (): Promise<TryResult<never>> => ({ ran: false, holders: [] }) }
assert.equal((await wrapper.tryOnce<number>('k', () => 1)).ran, false)

const lock = await locksmith.acquire('contract')
const result = await locksmith.tryUsing('contract', () => 'saved')
assert.deepEqual(result.ran ? result.value.length : result.holders.map((holder) => holder.pid), [process.pid])

function unwrap(error: unknown): LockLostError | undefined {
  if (!isLockError(error, 'LOCK_LOST')) return undefined
  if (error.name !== 'AbortError') return error
  return error.code === 'ABORT_ERR' ? error.cause : undefined
}
const working = delay(60_000, undefined, { signal: lock.signal }).catch(unwrap)
await locksmith.forceRelease('contract')
assert.equal((await working)?.key, 'contract')

await locksmith.close()
console.log('ok')
