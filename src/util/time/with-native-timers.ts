/**
 * Temporarily installs the native timers as globals while a client library is called. Libraries use the global timers, which a test may
 * have faked. node-redis needs a timer to write a command, and would stall until the test advances the time, possibly forever.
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

let installed = false

/** Calls `fn` with the native timers installed as globals. */
export function withNativeTimers<T>(fn: () => T): T {
  const isNative = globalThis.setImmediate === setImmediate && globalThis.setTimeout === setTimeout && process.nextTick === nextTick
  return isNative || installed ? fn() : withTimers(TIMERS, fn)
}

/** Calls `fn` with a synchronous `setImmediate`, so that client libraries write at once. For process exit, when there is no next tick. */
export function withSyncImmediates(fn: () => void): void {
  withTimers({ ...TIMERS, setImmediate: (write: (...args: unknown[]) => void, ...args: unknown[]) => write(...args) }, fn)
}

function withTimers<T>(timers: object, fn: () => T): T {
  const savedNextTick = process.nextTick
  const names = Object.keys(timers)
  const savedDescriptors = names.map((name) => Object.getOwnPropertyDescriptor(globalThis, name))
  installed = true
  Object.assign(globalThis, timers)
  process.nextTick = nextTick
  try {
    return fn()
  } finally {
    installed = false
    process.nextTick = savedNextTick
    for (const [i, name] of names.entries()) {
      const descriptor = savedDescriptors[i]
      if (descriptor === undefined) Reflect.deleteProperty(globalThis, name)
      else Object.defineProperty(globalThis, name, descriptor)
    }
  }
}
