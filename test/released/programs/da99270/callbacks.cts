// The callback API of halocksmith 2, from CommonJS.

import assert = require('node:assert/strict')
import halocksmith = require('halocksmith')

const lock = halocksmith({ nodes: [process.env.REDIS_URL as string], timeout: 120, retries: 0 })

lock('callbacks', (error, release) => {
  assert.ifError(error)
  lock('callbacks', (busy) => {
    assert.equal(busy?.message, 'maximum retries hit while aquiring lock for: callbacks')
    release?.(() => void lock.close().then(() => console.log('ok')))
  })
})
