/**
 * Lets an application use locks while it shuts down. Nest calls `onModuleDestroy` while its server still accepts requests, and these need
 * locks. After that hook, other providers may close their connections, so all functions under a lock have to end in it. So we close the
 * locksmith, and a new one (the next shift) takes new claims.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type CloseOptions, LockClosedError, type Locksmith } from '../index.js'
import { clearTimeout, monotonicMs, setTimeout } from '../util/time/native-timers.js'

/** The longest delay of Node's timers. */
const LONGEST_TIMEOUT_MS = 2 ** 31 - 1

/** How long the first locksmith stays open for claims that wait. Most get their lock in this time; the others go on with the next locksmith. */
const CLAIM_MS = 2_000
/**
 * How long a claim may wait during the shutdown, in all. Nest waits for requests and hooks, which may wait for a lock, so that it could
 * take for ever. Each locksmith but the first is replaced after this time.
 */
const LONGEST_WAIT_MS = 5_000
/** How long functions under a lock of a replaced locksmith have at least: they may have just begun. */
const REQUEST_MS = 2_000

/** A locksmith, with the number of its waiting claims and running functions. */
class Generation {
  private waiting = 0
  private running = 0
  private onChange = (): void => {}

  constructor(readonly locksmith: Locksmith) {}

  /** Counts a claim as waiting until the function that is returned is called. */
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

  /** Resolves when nothing runs or waits, or after `limitMs`. Waiting claims count only for `claimMs`. */
  async waitForIdle(limitMs: number, claimMs: number): Promise<void> {
    if (limitMs === 0) return
    const timers: ReturnType<typeof setTimeout>[] = []
    await new Promise<void>((resolve) => {
      let isPatient = claimMs > 0
      this.onChange = () => {
        if (this.running === 0 && (this.waiting === 0 || !isPatient)) resolve()
      }
      const losePatience = () => {
        isPatient = false
        this.onChange()
      }
      timers.push(setTimeout(losePatience, claimMs), setTimeout(resolve, Math.min(limitMs, LONGEST_TIMEOUT_MS)))
      this.onChange()
    })
    for (const timer of timers) clearTimeout(timer)
  }
}

/** A function under a lock. Timers or servers that it has started keep its async context, so `isRunning` says when it has ended. */
interface CallbackContext {
  readonly generation: Generation
  isRunning: boolean
}

/** Calls a method of a locksmith. Functions among the arguments run under its locks. */
type LocksmithCall<T> = (locksmith: Locksmith, args: readonly unknown[]) => Promise<T>

export class LocksmithRotation {
  readonly #around = new AsyncLocalStorage<CallbackContext>()
  readonly #ending = new Set<Promise<void>>()
  readonly #make: () => Locksmith
  readonly #first: Generation
  #now: Generation
  #isClosed = false
  /** That of the first call of {@link rotate}. */
  #drainMs: number | undefined
  #timer: ReturnType<typeof setTimeout> | undefined

  /** @param make makes a locksmith, always with the same options */
  constructor(make: () => Locksmith) {
    this.#make = make
    this.#first = new Generation(make())
    this.#now = this.#first
  }

  get locksmith(): Locksmith {
    return this.#now.locksmith
  }

  /** Makes a claim on the present locksmith. If that is closed before the claim is granted, it goes on with the next one. */
  async call<T>(args: readonly unknown[], ask: LocksmithCall<T>): Promise<T> {
    const around = this.#around.getStore()
    // A function may need more locks to finish. Only its own locksmith knows which ones it holds.
    if (around?.isRunning) return ask(around.generation.locksmith, this.#tracked(args, around.generation))
    const sinceMs = monotonicMs()
    for (;;) {
      const shift = this.#now
      const stopWaiting = shift.trackWaiter()
      let began = false
      const begin = () => {
        began = true
        stopWaiting()
      }
      this.#limit()
      try {
        return await ask(shift.locksmith, this.#tracked(args, shift, begin))
      } catch (error) {
        const isRelieved = error instanceof LockClosedError && shift !== this.#now
        if (began || !isRelieved || monotonicMs() - sinceMs > LONGEST_WAIT_MS) throw error
      } finally {
        stopWaiting()
      }
    }
  }

  /** `lead` always uses the first locksmith, so that it ends when the shutdown begins and does not start again. */
  lead(args: readonly unknown[], ask: LocksmithCall<void>): Promise<void> {
    return ask(this.#first.locksmith, this.#tracked(args, this.#first))
  }

  /** Closes the present locksmith, while new claims go to the next one. */
  async rotate(drainMs: number, claimMs = CLAIM_MS): Promise<void> {
    if (this.#isClosed) return
    this.#drainMs ??= drainMs
    const ended = this.#now
    this.#now = new Generation(this.#make())
    const sinceMs = monotonicMs()
    const ending = ended
      .waitForIdle(drainMs, claimMs)
      .then(() => ended.locksmith.close({ drainMs: Math.max(0, Math.floor(drainMs - (monotonicMs() - sinceMs))) }))
      .finally(() => this.#ending.delete(ending))
    this.#ending.add(ending)
    await ending
  }

  async close(options?: CloseOptions): Promise<void> {
    const closed = this.#now.locksmith.close(options)
    this.#isClosed = true
    clearTimeout(this.#timer)
    await Promise.all([closed, ...this.#ending])
  }

  /** Called at each claim during the shutdown: makes sure that the locksmith is replaced after {@link LONGEST_WAIT_MS}. */
  #limit(): void {
    if (this.#isClosed || this.#drainMs === undefined) return
    const drainMs = Math.max(this.#drainMs, REQUEST_MS)
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      // `close()` reports failures.
      this.rotate(drainMs, 0).catch(() => undefined)
    }, LONGEST_WAIT_MS)
  }

  /** Wraps functions among the arguments, so that we know while they run. */
  #tracked(args: readonly unknown[], shift: Generation, begin = (): void => {}): readonly unknown[] {
    return args.map((arg) => {
      if (typeof arg !== 'function') return arg
      return (...given: unknown[]) => {
        const section = { generation: shift, isRunning: true }
        const run = () => {
          begin()
          return this.#around.run(section, () => arg(...given))
        }
        return shift.trackCallback(run).finally(() => {
          section.isRunning = false
        })
      }
    })
  }
}
