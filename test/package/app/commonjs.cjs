// A CommonJS application, run both directly and bundled.

const assert = require('node:assert/strict')
const halocksmith = require('halocksmith')
const { MemoryStore } = require('halocksmith/memory')

async function main() {
  const lock = halocksmith({ nodes: [process.env.REDIS_URL], timeout: 5 })
  await new Promise((resolve, reject) => {
    lock('key', (err, release) => (err ? reject(err) : release((err) => (err ? reject(err) : resolve()))))
  })
  await lock.close()

  const locksmith = halocksmith.createLocksmith({ store: new MemoryStore() })
  const held = await locksmith.acquire('key')
  await assert.rejects(locksmith.acquire('key', { waitMs: 0 }), halocksmith.LockTimeoutError)
  assert.deepEqual(await held.release(), { released: true })
  console.log('done')
}

void main()
