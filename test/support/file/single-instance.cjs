// @ts-check
/** Acquires a lock, keeps no reference to it or its locksmith, and reports when the lock object has been collected. Needs --expose-gc. */
const halocksmith = require('halocksmith')

async function acquire() {
  const lock = await halocksmith.createLocksmith({ url: process.env.LOCKS, ttlMs: 200 }).tryAcquire('instance')
  return new WeakRef(/** @type {object} */ (lock))
}

void acquire().then((lock) => {
  let ticksLeft = 5
  setInterval(() => {
    globalThis.gc?.()
    // Finalizers run in a later turn of the event loop.
    if (lock.deref() === undefined && ticksLeft-- === 0) process.send?.({ type: 'collected' })
  }, 20)
})
