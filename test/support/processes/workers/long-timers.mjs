// @ts-check
/** Suspends this process's long timers on request. Works with any build of the library that is loaded after this module. */

import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers'

/** Waiters poll after 750 ms at the earliest. The timers needed to handle a notification are no longer than this. */
const MAX_SHORT_TIMER_MS = 500

let isSuspended = false

/** @param {boolean} suspended */
export function suspendLongTimers(suspended) {
  isSuspended = suspended
}

globalThis.setTimeout = timers.setTimeout = new Proxy(timers.setTimeout, {
  apply(setTimeout, _this, [fire, delayMs, ...args]) {
    if (!(delayMs > MAX_SHORT_TIMER_MS)) return setTimeout(fire, delayMs, ...args)
    /** @type {NodeJS.Timeout} */
    const timer = setTimeout(() => (isSuspended ? timer.refresh() : fire(...args)), delayMs)
    return timer
  },
})
syncBuiltinESMExports()
