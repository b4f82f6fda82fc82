// Lock files, with the additions to the API of proper-lockfile.

import assert from 'node:assert/strict'
import lockfile, { getHolder, type Holder, type LockOptions, type Release } from 'halocksmith/lockfile'

const options: LockOptions = { realpath: false, stale: 60_000, metadata: { step: 1 } }
const release: Release = await lockfile.lock('settings.json', options)
await assert.rejects(lockfile('settings.json', options), { code: 'ELOCKED' })
await release.setMetadata({ step: 2 })
const holder: Holder | null = await getHolder('settings.json', options)
assert.deepEqual([holder?.pid, holder?.metadata, release.signal.aborted], [process.pid, { step: 2 }, false])

const waiting = lockfile.lock('settings.json', { ...options, waitMs: 30_000 })
await release()
await assert.rejects(release(), { code: 'ERELEASED' })
await waiting
await lockfile.unlock('settings.json', options)
assert.equal(await lockfile.check('settings.json', options), false)
console.log('ok')
