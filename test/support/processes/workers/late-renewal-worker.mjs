// Holds a lock with `renewInThread`, whose worker thread cannot start until the main thread has outlasted the first lease on its own.
// After a message from the parent, it blocks the event loop for longer than a lease. It reports the state of the lock after each phase.

import { once } from 'node:events'
import { createRequire } from 'node:module'
import threads from 'node:worker_threads'

const TTL_MS = 3_000
const gate = new Int32Array(new SharedArrayBuffer(4))

threads.Worker = class extends threads.Worker {
  constructor(file, options) {
    // The holder waits for this message.
    const code = `
      const { parentPort, workerData } = require('node:worker_threads')
      parentPort.postMessage('loaded')
      Atomics.wait(workerData.gate, 0, 0)
      require(${JSON.stringify(file)})`
    super(code, { ...options, eval: true, workerData: { ...options.workerData, gate } })
  }
}

const { createLocksmith, onLockEvent } = createRequire(import.meta.url)('halocksmith')
const locksmith = createLocksmith({ url: process.argv[2], renewInThread: true, ttlMs: TTL_MS })
const lock = await locksmith.acquire('late')
const firstLeaseEndMs = performance.now() + TTL_MS
const proceed = once(process, 'message')
await new Promise((resolve) => {
  onLockEvent('halocksmith:renewed', () => performance.now() > firstLeaseEndMs && resolve())
  lock.signal.addEventListener('abort', resolve)
})
process.send(lock.state)
await proceed
Atomics.store(gate, 0, 1)
Atomics.notify(gate, 0)
await once(process, 'message')
Atomics.wait(gate, 0, 1, TTL_MS + 200)
process.send(lock.state)
