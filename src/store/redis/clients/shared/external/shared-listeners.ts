/** Shares one listener per event of an external client among all locksmiths, because Node.js warns of a leak above ten listeners. */

type Listener = (...args: never[]) => void

/** The subset of EventEmitter that the adapters need. The clients of all libraries have these methods. */
export interface EventEmitterLike {
  on(event: string, listener: Listener): unknown
  removeListener(event: string, listener: Listener): unknown
}

interface SharedListener {
  readonly listeners: Set<Listener>
  readonly dispatch: Listener
}

const sharedListeners = new WeakMap<EventEmitterLike, Map<string, SharedListener>>()

/** Adds a listener. Returns a function that removes it. */
export function addSharedListener(emitter: EventEmitterLike, event: string, listener: Listener): () => void {
  const events = sharedListeners.get(emitter) ?? new Map<string, SharedListener>()
  sharedListeners.set(emitter, events)
  const { listeners, dispatch } = events.get(event) ?? createSharedListener()
  events.set(event, { listeners, dispatch })
  listeners.add(listener)
  // Re-add the dispatcher each time, because the application may have called removeAllListeners().
  emitter.removeListener(event, dispatch)
  emitter.on(event, dispatch)
  return () => {
    listeners.delete(listener)
    if (listeners.size === 0) emitter.removeListener(event, dispatch)
  }
}

function createSharedListener(): SharedListener {
  const listeners = new Set<Listener>()
  return { listeners, dispatch: (...args) => listeners.forEach((listener) => listener(...args)) }
}
