/** The protocol is written once, as generators that yield file system calls and delays. This module runs them in either call style. */

import nodeFs from 'node:fs'
import { constants } from 'node:os'

type Methods = Record<string, (...args: unknown[]) => unknown>
type Call = readonly [method: string, ...args: unknown[]]

/** A number is a delay in milliseconds. Only {@link runAsync} can wait for a promise. */
export type Steps<Result> = Generator<Call | number | Promise<unknown>, Result, unknown>

/** A method with this prefix bypasses the `fs` option. */
export const NATIVE = 'node:'

/**
 * On a local disk, a call takes less time than its trip through the thread pool. Asynchronous functions therefore call `node:fs`
 * synchronously for up to this long at a time, but not after a call that was slower than this.
 */
const SYNC_BUDGET_MS = 5
/** Windows refuses calls on a file that another process has open or is deleting. */
const WINDOWS_RETRIES = 20
const WINDOWS_RETRY_MS = 10

/** Only an asynchronous call renews the budget, so that a loop of calls cannot starve the event loop. */
let syncUntilMs = 0

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  const { code, errno } = (error ?? {}) as NodeJS.ErrnoException
  // Node.js has no code for this error.
  return codes.includes(code as string) || (codes.includes('ESTALE') && errno === -constants.errno.ESTALE)
}

/** Calls the function of `node:fs` that has this name. */
export function* call<Result = void>(...step: Call): Steps<Result> {
  for (let retries = process.platform === 'win32' ? WINDOWS_RETRIES : 0; ; retries--) {
    try {
      return (yield step) as Result
    } catch (error) {
      if (retries === 0 || !hasCode(error, 'EPERM', 'EBUSY')) throw error
      yield WINDOWS_RETRY_MS
    }
  }
}

/** Returns null instead of throwing an error with one of these codes. Without codes, that applies to every error. */
export function* orNull<Result>(steps: Steps<Result>, ...codes: readonly string[]): Steps<Result | null> {
  try {
    return yield* steps
  } catch (error) {
    if (codes.length === 0 || hasCode(error, ...codes)) return null
    throw error
  }
}

/** For calls that proper-lockfile does not make, so that a transient error fails no more operations than it would there. */
export function* retryOnce<Result>(start: () => Steps<Result>): Steps<Result> {
  try {
    return yield* start()
  } catch {
    return yield* start()
  }
}

export function runSync<Result>(steps: Steps<Result>, fs: object | undefined): Result {
  let next = steps.next()
  while (!next.done) {
    let result: unknown
    try {
      const step = next.value as Call | number
      result = typeof step === 'number' ? Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, step) : callSync(fs, step)
    } catch (error) {
      next = steps.throw(error)
      continue
    }
    next = steps.next(result)
  }
  return next.value
}

interface AsyncOptions {
  readonly fs: object | undefined
  /** Ends a delay early. The steps decide whether to continue. */
  readonly signal?: AbortSignal | undefined
  /** Whether delays let the process exit. */
  readonly unref?: boolean
  /** Gives these steps a budget for synchronous calls of their own. */
  readonly startsSync?: boolean
}

export async function runAsync<Result>(steps: Steps<Result>, options: AsyncOptions): Promise<Result> {
  const { fs, startsSync } = options
  const ownUntilMs = startsSync ? monotonicMs() + SYNC_BUDGET_MS : 0
  let next = steps.next()
  while (!next.done) {
    let result: unknown
    try {
      const step = next.value
      if (typeof step === 'number') await sleep(step, options)
      else if ('then' in step) result = await step
      else if (!fs && monotonicMs() < Math.max(syncUntilMs, ownUntilMs)) result = callSync(fs, step)
      else {
        const untilMs = monotonicMs() + SYNC_BUDGET_MS
        result = await callAsync(fs, step).finally(() => (syncUntilMs = untilMs))
      }
    } catch (error) {
      next = steps.throw(error)
      continue
    }
    next = steps.next(result)
  }
  return next.value
}

/** Unlike `performance.now()`, this loads no module, and fake timers do not stop it. */
export function monotonicMs(): number {
  return process.uptime() * 1_000
}

function callSync(fs: object | undefined, [method, ...args]: Call): unknown {
  return invoke(fs, `${method}Sync`, args)
}

function callAsync(fs: object | undefined, [method, ...args]: Call): Promise<unknown> {
  return new Promise((resolve, reject) => {
    invoke(fs, method, [...args, (error: unknown, result: unknown) => (error ? reject(error) : resolve(result))])
  })
}

function invoke(fs: object | undefined, method: string, args: readonly unknown[]): unknown {
  const name = method.replace(NATIVE, '')
  const target = (name === method && (fs as Methods | undefined)?.[name] ? fs : nodeFs) as Methods
  return (target[name] as Methods[string])(...args)
}

function sleep(delayMs: number, { signal, unref }: AsyncOptions): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      cancel()
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const cancel = startTimer(end, delayMs, unref === true)
    signal?.addEventListener('abort', end)
  })
}

type Timers = Pick<typeof globalThis, 'setTimeout' | 'clearTimeout'>

/** Returns a function that cancels the timer. */
export function startTimer(callback: () => void, delayMs: number, unref: boolean, timers: Timers = globalThis): () => void {
  const { setTimeout, clearTimeout } = timers
  // A longer delay would overflow, and fire at once.
  const timer = setTimeout(callback, Math.min(delayMs, 2 ** 31 - 1))
  // In Electron's renderer, a timer is a number.
  if (unref) timer.unref?.()
  return () => clearTimeout(timer)
}
