/** Adds only one listener to a caller's client, for all locksmiths that use it. With more than ten for one event, Node warns of a leak. */

type Listener = (...args: never[]) => void

/** The part of Node's EventEmitter that is needed here. The clients of all libraries have it. */
export interface EventEmitterLike {
  on(event: string, listener: Listener): unknown
  removeListener(event: string, listener: Listener): unknown
}

interface SharedListener {
  readonly listeners: Set<Listener>
  readonly dispatch: Listener
}

const heard = new WeakMap<EventEmitterLike, Map<string, SharedListener>>()

/** @returns a function that removes the listener */
export function addSharedListener(emitter: EventEmitterLike, event: string, listener: Listener): () => void {
  const events = heard.get(emitter) ?? new Map<string, SharedListener>()
  heard.set(emitter, events)
  const { listeners, dispatch: tellAll } = events.get(event) ?? share()
  events.set(event, { listeners, dispatch: tellAll })
  listeners.add(listener)
  // Add it again each time, because the caller may have removed all listeners.
  emitter.removeListener(event, tellAll)
  emitter.on(event, tellAll)
  return () => {
    listeners.delete(listener)
    if (listeners.size === 0) emitter.removeListener(event, tellAll)
  }
}

function share(): SharedListener {
  const listeners = new Set<Listener>()
  return {
    listeners,
    dispatch: (...args) => {
      for (const listener of listeners) listener(...args)
    },
  }
}
