// A unit test that stubs the locksmith, passes a lost lock's error on, and replaces ioredis with a mock.

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { createLocksmith, isLockError, type LockError, LockLostError, type Locksmith, type Mutex } from 'halocksmith'

const skip = async () => ({ ran: false as const, holders: [] })
const stub: Pick<Locksmith, 'tryUsing' | 'tryOnce'> = { tryUsing: skip, tryOnce: skip }
const mutex: Pick<Mutex, 'tryUsing'> = { tryUsing: skip }
const skipped: Awaited<ReturnType<Locksmith['tryUsing']>> = { ran: false, holders: [] }
assert.deepEqual([await stub.tryOnce('k', () => {}), await mutex.tryUsing(() => {})], [skipped, skipped])

const getCode = (error: LockError): string => error.code
const caught: unknown = new LockLostError('lost')
assert.equal(isLockError(caught, 'LOCK_LOST') && getCode(caught), 'LOCK_LOST')

const RedisMock = createRequire(import.meta.url)('ioredis-mock')
await createLocksmith({ client: new RedisMock() }).close()
console.log('ok')
