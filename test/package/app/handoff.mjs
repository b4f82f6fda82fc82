import { once } from 'node:events'
import { createLocksmith, onLockEvent } from 'halocksmith'

/** Hands a lock off from one locksmith to another. Resolves with `done`, or with any warnings or error. */
export async function handOff(options) {
  const [holder, waiter] = [createLocksmith(options), createLocksmith(options)]
  const name = crypto.randomUUID()
  const warnings = []
  const events = new EventTarget()
  const listeners = [
    onLockEvent('halocksmith:warning', ({ code }) => warnings.push(code)),
    onLockEvent('halocksmith:waiting', () => events.dispatchEvent(new Event('waiting'))),
  ]
  try {
    const lock = await holder.acquire(name, { waitMs: 30_000 })
    const queued = once(events, 'waiting').then(async () => {
      while ((await holder.query({ name })).pending.length === 0) await new Promise((resolve) => setTimeout(resolve, 10))
      await lock.release()
    })
    await Promise.all([queued, waiter.using(name, { waitMs: 30_000 }, () => {})])
    return warnings.join() || 'done'
  } catch (error) {
    return `${error.code}: ${error.message}`
  } finally {
    for (const stop of listeners) stop()
    await Promise.all([holder.close(), waiter.close()])
  }
}
