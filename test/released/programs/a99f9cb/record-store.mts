// A store on a custom backend, its permanent errors, and `onWarning`.

import assert from 'node:assert/strict'
import { createLocksmith, type LockWarning } from 'halocksmith'
import { createRecordStore, type RecordStoreOptions, StoreFailure } from 'halocksmith/store'
import { MapBackend } from './database.mjs'

const backend = new MapBackend()
const options: RecordStoreOptions = { prefix: 'app:', claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 2_500 }
const store = createRecordStore(backend, options)
const codes: LockWarning['code'][] = []
const locksmith = createLocksmith({ store, onWarning: ({ code }) => codes.push(code) })

await locksmith.using('order', async () => assert.equal((await locksmith.query()).held[0]?.name, 'order'))
assert.deepEqual([...backend.entries.keys()], ['app:order'])
assert.deepEqual(codes, [])

backend.write = () => Promise.reject(new StoreFailure('refused', 'no permission'))
await assert.rejects(locksmith.acquire('invoice'), { code: 'LOCK_UNAVAILABLE' })

await locksmith.close()
await store.close()
console.log('ok')
