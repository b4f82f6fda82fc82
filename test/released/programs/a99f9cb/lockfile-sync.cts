// The synchronous lock file functions, from CommonJS.

import assert = require('node:assert/strict')
import lockfile = require('halocksmith/lockfile')

const options = { lockfilePath: 'project.lock' }
const release = lockfile.lockSync('.', options)
assert.equal(lockfile.getHolderSync('.', options)?.pid, process.pid)
assert.throws(() => lockfile.lockSync('.', { ...options, retries: 1 }), { code: 'ESYNC' })
release()
assert.equal(lockfile.checkSync('.', options), false)
assert.throws(() => lockfile.unlockSync('.', options), { code: 'ENOTACQUIRED' })
console.log('ok')
