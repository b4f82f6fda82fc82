/**
 * Gives client libraries Node's own timers while we call them. They use the global ones, which a test may have replaced with fakes.
 * node-redis needs a timer to write a command, and would wait until the test moves the time, or for ever.
 */

import {
  clearImmediate,
  clearInterval,
  clearTimeout,
  nextTick,
  queueMicrotask,
  setImmediate,
  setInterval,
  setTimeout,
} from './native-timers.js'

const TIMERS = { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate, queueMicrotask }

let lent = false

/** Calls a client library with Node's own timers as globals. */
export function withNativeTimers<T>(ask: () => T): T {
  const isNode = globalThis.setImmediate === setImmediate && globalThis.setTimeout === setTimeout && process.nextTick === nextTick
  return isNode || lent ? ask() : withTimers(TIMERS, ask)
}

/** Calls a client library so that it writes at once and not in the next turn: the process is exiting, and there is none. */
export function withSyncImmediates(ask: () => void): void {
  withTimers({ ...TIMERS, setImmediate: (write: (...args: unknown[]) => void, ...args: unknown[]) => write(...args) }, ask)
}

function withTimers<T>(timers: object, ask: () => T): T {
  const formerNextTick = process.nextTick
  const names = Object.keys(timers)
  const former = names.map((name) => Object.getOwnPropertyDescriptor(globalThis, name))
  lent = true
  Object.assign(globalThis, timers)
  process.nextTick = nextTick
  try {
    return ask()
  } finally {
    lent = false
    process.nextTick = formerNextTick
    for (const [i, name] of names.entries()) {
      const descriptor = former[i]
      if (descriptor === undefined) Reflect.deleteProperty(globalThis, name)
      else Object.defineProperty(globalThis, name, descriptor)
    }
  }
}
