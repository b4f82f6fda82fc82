// @ts-check
/**
 * Creates and drops locksmiths, like a module under hot reloading. Run with --expose-gc and REDIS_URL. The test checks how many
 * connections remain once the locksmiths are unreferenced, and that those still in use keep working.
 */
const halocksmith = require('halocksmith')

const { createLocksmith } = halocksmith
const url = process.env.REDIS_URL

async function main() {
  const operator = createLocksmith({ url })
  const operatorLock = await operator.acquire('taken')
  for (let i = 0; i < 30; i++) await createLocksmith({ url }).using(`k${i}`, () => {})
  // These locksmiths are still in use, through a held lock, a mutex and a pending acquire.
  const lock = await createLocksmith({ url, ttlMs: 1_000 }).acquire('held')
  const mutex = createLocksmith({ url }).mutex('recipe')
  await mutex.using(() => {})
  const waiting = createLocksmith({ url }).acquire('taken')
  process.on('message', async (message) => {
    if (message !== 'continue') return
    lock.assertHeld()
    await mutex.using(() => {})
    await operatorLock.release()
    const outcomes = [await lock.release(), await (await waiting).release()]
    process.send?.({ type: 'continued', outcomes })
  })
  const collect = setInterval(() => globalThis.gc?.(), 20)
  process.once('disconnect', () => clearInterval(collect))
  process.send?.({ type: 'dropped' })
}

void main()
