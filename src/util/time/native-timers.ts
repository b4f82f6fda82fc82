/**
 * Node's own timers, clocks and classes. All code takes them from here, because the globals may be different ones: fake timers of a test,
 * or those of a browser environment such as jsdom.
 */

import { uptime } from 'node:os'
import { performance } from 'node:perf_hooks'
import { transferableAbortController, types } from 'node:util'

const timers = process.getBuiltinModule('node:timers')

interface Fake {
  readonly clock?: Readonly<Record<string, unknown>>
}

/**
 * The real function behind a fake one. If timers are fake when this file is loaded, `node:timers` has fakes too; sinon, vitest and Jest
 * keep the real ones there.
 */
export function unwrapFake<T>(name: string, found: T): T {
  return ((found as Fake).clock?.[`_${name}`] as T | undefined) ?? found
}

// Copies, which stay the same if somebody replaces the originals later.
export const setTimeout = unwrapFake('setTimeout', timers.setTimeout)
export const clearTimeout = unwrapFake('clearTimeout', timers.clearTimeout)
export const setInterval = unwrapFake('setInterval', timers.setInterval)
export const clearInterval = unwrapFake('clearInterval', timers.clearInterval)
export const setImmediate = unwrapFake('setImmediate', timers.setImmediate)
export const clearImmediate = unwrapFake('clearImmediate', timers.clearImmediate)
export const nextTick = unwrapFake('nextTick', process.nextTick)
export const queueMicrotask = unwrapFake('queueMicrotask', globalThis.queueMicrotask)

/** Milliseconds since the process started, by a clock that can't be set. On Linux it stands still while the machine sleeps. */
export const monotonicMs: () => number = performance.now.bind(performance)

const hrtime = unwrapFake('hrtime', process.hrtime)

/**
 * Milliseconds by `process.hrtime()`. Never compare readings of two processes or threads: in Bun and Deno, each has its own origin. Use
 * {@link crossThreadMs} or {@link elapsedSinceMs} for that.
 */
export function hrtimeMs(): number {
  const [seconds, nanoseconds] = hrtime()
  return seconds * 1_000 + nanoseconds / 1_000_000
}

/** Milliseconds that the threads of a process can compare, if the system clock was not set between their starts. */
export function crossThreadMs(): number {
  return performance.timeOrigin + monotonicMs()
}

/** The CPU time of this process, in all its threads. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

/** Milliseconds since 1970, by a clock that can be set. */
const RealDate = unwrapFake('Date', Date)
export const wallMs: () => number = RealDate.now

/** A time of that clock as a real Date, even if a test has replaced the class. */
export const toNativeDate = (atMs: number): Date => new RealDate(atMs)

/** A time of that clock as text, such as `2025-01-31T12:00:00Z`. */
export function formatIsoDate(atMs: number): string {
  return `${new RealDate(atMs).toISOString().slice(0, 19)}Z`
}

/** Milliseconds since the machine was started, including sleep. NaN: this process may not read it. */
export function uptimeMs(): number {
  try {
    return uptime() * 1_000
  } catch {
    return Number.NaN
  }
}

/** How precise a reading of {@link uptimeMs} is. It is in whole seconds in Bun and Deno, on macOS, and where `/proc/uptime` is hidden. */
export function uptimeResolutionMs(readingMs: number): number {
  return readingMs % 1_000 === 0 ? 1_000 : 20
}

/** A moment that another thread can relate to its own clocks. */
export interface Timestamp {
  readonly wallMs: number
  readonly uptimeMs: number
}

export function timestamp(): Timestamp {
  return { uptimeMs: uptimeMs(), wallMs: wallMs() }
}

/** The time since a timestamp, by the system clock. The uptime limits the error if that clock was set in between. */
export function elapsedSinceMs(then: Timestamp): number {
  const now = timestamp()
  const [byWallMs, byUptimeMs] = [now.wallMs - then.wallMs, now.uptimeMs - then.uptimeMs]
  return Math.max(0, Math.abs(byWallMs - byUptimeMs) > uptimeResolutionMs(now.uptimeMs) ? byUptimeMs : byWallMs)
}

/** Whether a value is an error, also of another realm: in Jest, Node's errors are not of the program's class Error. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value)
}

/** Node's class, which no module exports. */
export const AbortController = (transferableAbortController?.().constructor ??
  globalThis.AbortController) as typeof globalThis.AbortController
