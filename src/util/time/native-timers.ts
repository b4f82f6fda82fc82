/**
 * The native timers, clocks and related classes of Node.js. All code imports them from here, because the globals may have been replaced by
 * a test's fake timers or by a browser environment such as jsdom.
 */

import { uptime } from 'node:os'
import { performance } from 'node:perf_hooks'
import { transferableAbortController, types } from 'node:util'
import { IS_WORKERD } from '../runtime.js'

const timers = process.getBuiltinModule('node:timers')

interface Fake {
  readonly clock?: Readonly<Record<string, unknown>>
}

/**
 * Returns the original of a faked global. If fake timers are installed before this module loads, `node:timers` exports fakes too. Sinon,
 * Vitest and Jest keep the originals on the fake's `clock` property.
 */
export function unwrapFake<T>(name: string, value: T): T {
  return ((value as Fake).clock?.[`_${name}`] as T | undefined) ?? value
}

// Captured at load time, so that later replacements have no effect.
export const setTimeout = unwrapFake('setTimeout', timers.setTimeout)
export const clearTimeout = unwrapFake('clearTimeout', timers.clearTimeout)
export const setInterval = unwrapFake('setInterval', timers.setInterval)
export const clearInterval = unwrapFake('clearInterval', timers.clearInterval)
export const setImmediate = unwrapFake('setImmediate', timers.setImmediate)
export const clearImmediate = unwrapFake('clearImmediate', timers.clearImmediate)
export const nextTick = unwrapFake('nextTick', process.nextTick)
const nativeQueueMicrotask = unwrapFake('queueMicrotask', globalThis.queueMicrotask)
// Compiled code calls an import as a method of its module, which workerd rejects as an illegal invocation.
export const queueMicrotask = IS_WORKERD ? nativeQueueMicrotask.bind(undefined) : nativeQueueMicrotask

/** Monotonic milliseconds since the process started. On Linux, this clock stops while the system is suspended. */
export const monotonicMs: () => number = performance.now.bind(performance)

const hrtime = unwrapFake('hrtime', process.hrtime)

/**
 * `process.hrtime()` in milliseconds. Never compare readings across processes or threads: in Bun and Deno, each has its own origin. Use
 * {@link crossThreadMs} or {@link elapsedSinceMs} for that.
 */
export function hrtimeMs(): number {
  const [seconds, nanoseconds] = hrtime()
  return seconds * 1_000 + nanoseconds / 1_000_000
}

/** Milliseconds that are comparable across the threads of a process, unless the system clock was set between their start times. */
export function crossThreadMs(): number {
  return performance.timeOrigin + monotonicMs()
}

/** The CPU time used by all threads of this process. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

const RealDate = unwrapFake('Date', Date)
/** Wall-clock time: milliseconds since the Unix epoch. It jumps when the system clock is set. */
export const wallMs: () => number = RealDate.now

/** Converts a wall-clock time to a native Date, even if a test has replaced the class. */
export const toNativeDate = (atMs: number): Date => new RealDate(atMs)

/** Formats a wall-clock time as ISO 8601 without milliseconds, such as `2025-01-31T12:00:00Z`. */
export function formatIsoDate(atMs: number): string {
  return `${new RealDate(atMs).toISOString().slice(0, 19)}Z`
}

/** Milliseconds since the system booted, including suspended time. NaN if this process is not permitted to read the uptime. */
export function uptimeMs(): number {
  try {
    return uptime() * 1_000
  } catch {
    return Number.NaN
  }
}

/** The resolution of an {@link uptimeMs} reading. It is one second in Bun and Deno, on macOS, and where `/proc/uptime` is hidden. */
export function uptimeResolutionMs(readingMs: number): number {
  return readingMs % 1_000 === 0 ? 1_000 : 20
}

/** A point in time that another thread can relate to its own clocks. */
export interface Timestamp {
  readonly wallMs: number
  readonly uptimeMs: number
}

export function timestamp(): Timestamp {
  return { uptimeMs: uptimeMs(), wallMs: wallMs() }
}

/** Returns the wall-clock time elapsed since a timestamp. The uptime bounds the error if the system clock was set in between. */
export function elapsedSinceMs(start: Timestamp): number {
  const now = timestamp()
  const [byWallMs, byUptimeMs] = [now.wallMs - start.wallMs, now.uptimeMs - start.uptimeMs]
  return Math.max(0, Math.abs(byWallMs - byUptimeMs) > uptimeResolutionMs(now.uptimeMs) ? byUptimeMs : byWallMs)
}

/** Whether a value is an Error of any realm. Under Jest, errors from Node.js are not instances of the application's Error class. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value)
}

/** The native AbortController class, which no built-in module exports. */
export const AbortController = (transferableAbortController?.().constructor ??
  globalThis.AbortController) as typeof globalThis.AbortController
