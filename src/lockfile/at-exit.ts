/**
 * Cleans up after all `exit` listeners of the application, which may still rely on their locks. If one of them would run later, nothing is
 * cleaned up, and the locks are recovered as after a crash.
 */

/** Marks the listeners of all copies of this module, which would otherwise compete for the last position. */
const OWN_LISTENER = Symbol.for('halocksmith.lockfile.exit')

const cleanUps = new Set<() => void>()

const onExit = Object.assign(
  (): void => {
    const listeners = process.listeners('exit')
    if (!listeners.slice(listeners.indexOf(onExit)).every((listener) => OWN_LISTENER in listener)) return
    for (const cleanUp of cleanUps) cleanUp()
  },
  { [OWN_LISTENER]: true },
)

function onNewListener(event: string | symbol, listener: object): void {
  if (event !== 'exit' || OWN_LISTENER in listener) return
  // The listener is added after this event.
  queueMicrotask(() => cleanUps.size > 0 && process.off('exit', onExit).on('exit', onExit))
}

export function addCleanUp(cleanUp: () => void): void {
  if (cleanUps.size === 0) process.on('exit', onExit).on('newListener', onNewListener)
  cleanUps.add(cleanUp)
}

export function removeCleanUp(cleanUp: () => void): void {
  if (cleanUps.delete(cleanUp) && cleanUps.size === 0) process.off('exit', onExit).off('newListener', onNewListener)
}
