// @ts-check
/**
 * Acquires locks, and keeps no reference to them or to their locksmiths. Run with --expose-gc. Reports when the lock objects and the
 * locksmiths have been garbage-collected. Answers any message with its warnings and losses,
 * and the locks that were renewed since the collection.
 */
const halocksmith = require('halocksmith')

const { createLocksmith, onLockEvent } = halocksmith
const options = { url: process.env.LOCKS, ttlMs: 6_000 }

/** @type {string[]} */
const incidents = []
process.on('warning', ({ message }) => incidents.push(message))
onLockEvent('halocksmith:lost', ({ name }) => incidents.push(`lost ${name}`))

/** A separate function, so that the caller's stack frame holds no reference to the locks. */
async function acquireAndDrop() {
  const first = createLocksmith(options)
  const second = createLocksmith(options)
  const locks = [
    await first.acquire('single'),
    await first.acquire(['one', 'two']),
    await first.semaphore('permit', 1).acquire(),
    await second.restore((await first.acquire('restored')).serialize()),
  ]
  // Nothing references this callback's promise, as when it works on a timer.
  await new Promise((resolve) => void second.using('running', () => new Promise(() => resolve(undefined))))
  return [first, second, ...locks].map((target) => new WeakRef(target))
}

async function main() {
  let isCollected = false
  /** @type {string[]} */
  const renewed = []
  onLockEvent('halocksmith:renewed', ({ name }) => isCollected && renewed.push(name))
  /** @type {WeakRef<object>[] | undefined} */
  let references
  const collector = setInterval(() => {
    globalThis.gc?.()
    if (isCollected || references === undefined || references.some((reference) => reference.deref())) return
    isCollected = true
    process.send?.({ type: 'collected' })
  }, 50)
  process.on('message', () => process.send?.({ type: 'report', incidents, renewed }))
  process.once('disconnect', () => clearInterval(collector))
  references = await acquireAndDrop()
}

void main()
