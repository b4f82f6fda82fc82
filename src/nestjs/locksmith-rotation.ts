/**
 * Keeps locks available while a Nest application shuts down. Locked callbacks must finish during `onModuleDestroy`, because other providers
 * may close their connections afterwards. But the HTTP server still accepts requests then, and those need locks. The hook therefore closes
 * the current locksmith and replaces it with a new one, the next generation, which takes new claims.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type CloseOptions, LockClosedError, type Locksmith } from '../api.js'
import { isGeneratorFunction } from '../checks.js'
import { clearTimeout, monotonicMs, setTimeout } from '../util/time/native-timers.js'

/** The maximum delay of a Node.js timer. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1

/** How long the first locksmith stays open for waiting claims. Most are granted in this time; the rest are retried on the next one. */
const WAITER_GRACE_MS = 2_000
/**
 * Limits a claim's total wait during shutdown. Nest waits for requests and hooks, so one that waits for a lock could block shutdown
 * indefinitely. Every locksmith after the first is replaced after this time.
 */
const MAX_WAIT_MS = 5_000
/** The minimum drain time when the timer replaces a locksmith, whose callbacks may have just started. */
const MIN_DRAIN_MS = 2_000

/** A locksmith, with counts of its waiting claims and running callbacks. */
class Generation {
  private waiting = 0
  private running = 0
  private onChange = (): void => {}

  constructor(readonly locksmith: Locksmith) {}

  /** Counts a claim as waiting until the returned function is called. */
  trackWaiter(): () => void {
    let count = 1
    this.waiting += 1
    return () => {
      this.waiting -= count
      count = 0
      this.onChange()
    }
  }

  async trackCallback<T>(fn: () => T): Promise<Awaited<T>> {
    this.running += 1
    try {
      return await fn()
    } finally {
      this.running -= 1
      this.onChange()
    }
  }

  /** Resolves when no callback runs and no claim waits, or after `timeoutMs`. Waiting claims are ignored after `waiterGraceMs`. */
  async waitForIdle(timeoutMs: number, waiterGraceMs: number): Promise<void> {
    if (timeoutMs === 0) return
    const timers: ReturnType<typeof setTimeout>[] = []
    await new Promise<void>((resolve) => {
      let inGracePeriod = waiterGraceMs > 0
      this.onChange = () => {
        if (this.running === 0 && (this.waiting === 0 || !inGracePeriod)) resolve()
      }
      const endGracePeriod = () => {
        inGracePeriod = false
        this.onChange()
      }
      timers.push(setTimeout(endGracePeriod, waiterGraceMs), setTimeout(resolve, Math.min(timeoutMs, MAX_TIMEOUT_MS)))
      this.onChange()
    })
    for (const timer of timers) clearTimeout(timer)
  }
}

/** The async context of a locked callback. Timers and servers that the callback started outlive it in this context, hence `isRunning`. */
interface CallbackContext {
  readonly generation: Generation
  isRunning: boolean
}

/** Calls a locksmith method. Functions among the arguments are callbacks that run while the lock is held. */
type LocksmithCall<T> = (locksmith: Locksmith, args: readonly unknown[]) => Promise<T>

export class LocksmithRotation {
  readonly #context = new AsyncLocalStorage<CallbackContext>()
  readonly #closing = new Set<Promise<void>>()
  readonly #create: () => Locksmith
  readonly #first: Generation
  #current: Generation
  #isClosed = false
  /** The `drainMs` of the first {@link rotate} call. Undefined until shutdown begins. */
  #drainMs: number | undefined
  #timer: ReturnType<typeof setTimeout> | undefined

  /** @param create creates a locksmith, always with the same options */
  constructor(create: () => Locksmith) {
    this.#create = create
    this.#first = new Generation(create())
    this.#current = this.#first
  }

  get locksmith(): Locksmith {
    return this.#current.locksmith
  }

  /** Makes a claim on the current locksmith, and retries it on the next one if that locksmith is closed before the grant. */
  async call<T>(args: readonly unknown[], invoke: LocksmithCall<T>): Promise<T> {
    const context = this.#context.getStore()
    // A running callback may need more locks to finish. Only its own locksmith knows which locks it already holds.
    if (context?.isRunning) return invoke(context.generation.locksmith, this.#trackCallbacks(args, context.generation))
    const sinceMs = monotonicMs()
    for (;;) {
      const generation = this.#current
      const stopWaiting = generation.trackWaiter()
      let started = false
      const onStart = () => {
        started = true
        stopWaiting()
      }
      this.#scheduleRotation()
      try {
        return await invoke(generation.locksmith, this.#trackCallbacks(args, generation, onStart))
      } catch (error) {
        const wasReplaced = error instanceof LockClosedError && generation !== this.#current
        if (started || !wasReplaced || monotonicMs() - sinceMs > MAX_WAIT_MS) throw error
      } finally {
        stopWaiting()
      }
    }
  }

  /** `lead()` always uses the first locksmith, so that leadership ends when shutdown begins and is not acquired again. */
  lead(args: readonly unknown[], invoke: LocksmithCall<void>): Promise<void> {
    return invoke(this.#first.locksmith, this.#trackCallbacks(args, this.#first))
  }

  /** Drains and closes the current locksmith, while new claims go to its replacement. */
  async rotate(drainMs: number, waiterGraceMs = WAITER_GRACE_MS): Promise<void> {
    if (this.#isClosed) return
    this.#drainMs ??= drainMs
    const previous = this.#current
    this.#current = new Generation(this.#create())
    const sinceMs = monotonicMs()
    const closing = previous
      .waitForIdle(drainMs, waiterGraceMs)
      .then(() => previous.locksmith.close({ drainMs: Math.max(0, Math.floor(drainMs - (monotonicMs() - sinceMs))) }))
      .finally(() => this.#closing.delete(closing))
    this.#closing.add(closing)
    await closing
  }

  async close(options?: CloseOptions): Promise<void> {
    const closed = this.#current.locksmith.close(options)
    this.#isClosed = true
    clearTimeout(this.#timer)
    await Promise.all([closed, ...this.#closing])
  }

  /** Called for each claim. During shutdown, schedules the replacement of the locksmith after {@link MAX_WAIT_MS}. */
  #scheduleRotation(): void {
    if (this.#isClosed || this.#drainMs === undefined) return
    const drainMs = Math.max(this.#drainMs, MIN_DRAIN_MS)
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      // `close()` reports failures.
      this.rotate(drainMs, 0).catch(() => undefined)
    }, MAX_WAIT_MS)
  }

  /** Wraps the callbacks among the arguments, to track when they are running. */
  #trackCallbacks(args: readonly unknown[], generation: Generation, onStart = (): void => {}): readonly unknown[] {
    return args.map((arg) => {
      // The locksmith refuses a generator, which a wrapper would hide.
      if (typeof arg !== 'function' || isGeneratorFunction(arg)) return arg
      return (...callbackArgs: unknown[]) => {
        const context = { generation, isRunning: true }
        const run = () => {
          onStart()
          return this.#context.run(context, () => arg(...callbackArgs))
        }
        return generation.trackCallback(run).finally(() => {
          context.isRunning = false
        })
      }
    })
  }
}
