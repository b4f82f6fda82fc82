/**
 * Works through very many things in slices. In between, the rest of the program can run: timers fire, leases are renewed, requests are
 * answered. A query of a hundred thousand names would block all that otherwise.
 */

import { monotonicMs, setImmediate } from '../time/native-timers.js'

/** How long a slice lasts. */
const SLICE_MS = 3
/** The clock is read after so many things, because reading it costs as much as some of them. */
const LOOK_EVERY = 8

/** Resolves in the next turn of the event loop. */
export const yieldToEventLoop = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve))

/**
 * Calls `work` for one thing after the other, and awaits its promises. That alone would not end the turn: a store may answer without
 * waiting for anything.
 */
export async function forEachYielding<T>(things: Iterable<T>, work: (thing: T) => unknown): Promise<void> {
  let sinceMs = monotonicMs()
  let done = 0
  for (const thing of things) {
    if (done !== 0 && done % LOOK_EVERY === 0 && monotonicMs() - sinceMs >= SLICE_MS) {
      await yieldToEventLoop()
      sinceMs = monotonicMs()
    }
    const result = work(thing)
    if (result instanceof Promise) await result
    done += 1
  }
}

export async function mapYielding<T, U>(things: Iterable<T>, make: (thing: T) => U): Promise<U[]> {
  const made: U[] = []
  await forEachYielding(things, (thing) => made.push(make(thing)))
  return made
}

/** For stores that answer without waiting for an event. A program that calls one in a loop would otherwise block the event loop. */
export class TickBudget {
  private sinceMs: number | undefined

  /** Resolves in the next turn of the event loop, if this one has lasted long enough. Undefined: go on. */
  yieldIfExhausted(): Promise<void> | undefined {
    const nowMs = monotonicMs()
    if (this.sinceMs !== undefined) return nowMs - this.sinceMs < SLICE_MS ? undefined : yieldToEventLoop()
    this.sinceMs = nowMs
    setImmediate(() => {
      this.sinceMs = undefined
    })
    return undefined
  }
}
