/** Observes a lock through its events, and waits for them, without reading the lock object. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { inspect } from 'node:util'
import type { LockEventName, LockEvents } from '../../../src/events.js'
import { safetyMarginMs } from '../../../src/util/time/lease-timing.js'

type EventKind = LockEventName extends `halocksmith:${infer K}` ? K : never

export interface LoggedEvent {
  readonly kind: EventKind
  /** A `performance.now()` timestamp. */
  readonly atMs: number
  readonly message: Readonly<Record<string, unknown>>
}

const KINDS: readonly EventKind[] = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost']

/** Records the events of one lock, in order. Unlike reading the lock's state, this does not trigger its deadline check. */
export class LockEventLog {
  readonly entries: LoggedEvent[] = []
  private readonly pendingChecks = new Set<() => void>()
  private readonly listeners = KINDS.map((kind) => {
    const listener = (message: unknown): void => {
      const { name, ...rest } = message as LockEvents['halocksmith:lost']
      if (name === this.name) this.write({ kind, atMs: performance.now(), message: rest })
    }
    subscribe(`halocksmith:${kind}`, listener)
    return { kind, listener }
  })

  constructor(private readonly name: string) {}

  get kinds(): EventKind[] {
    return this.entries.map(({ kind }) => kind)
  }

  all(kind: EventKind): LoggedEvent[] {
    return this.entries.filter((entry) => entry.kind === kind)
  }

  /** Resolves to the `nth` event of a kind. */
  waitFor(kind: EventKind, nth = 1, timeoutMs = 10_000): Promise<LoggedEvent> {
    return new Promise((resolve, reject) => {
      const check = () => {
        const entry = this.all(kind)[nth - 1]
        if (!entry) return
        this.pendingChecks.delete(check)
        clearTimeout(timer)
        resolve(entry)
      }
      const onTimeout = () => {
        const recorded = this.entries.map((entry) => [entry.kind, (entry.message.error as Error | undefined)?.message])
        reject(new Error(`no '${kind}' event #${nth} for ${this.name} within ${timeoutMs} ms; recorded: ${JSON.stringify(recorded)}`))
      }
      const timer = setTimeout(onTimeout, timeoutMs)
      this.pendingChecks.add(check)
      check()
    })
  }

  close(): void {
    for (const { kind, listener } of this.listeners) unsubscribe(`halocksmith:${kind}`, listener)
  }

  private write(entry: LoggedEvent): void {
    this.entries.push(entry)
    for (const check of this.pendingChecks) check()
  }
}

/** Returns the earliest time, as far as the holder can know, at which the server may grant the lock to another claim. */
export const getServerExpiryMs = (deadlineMs: number, ttlMs: number): number => deadlineMs + safetyMarginMs(ttlMs)

/**
 * Settles like `promise`, or rejects if a timer of `ms` fires first. Timers fire in order however busy the machine is, so a promise that
 * an earlier timer settles always wins.
 */
export async function settlesWithin<T>(ms: number, promise: Promise<T>): Promise<T> {
  const startMs = performance.now()
  let timer: NodeJS.Timeout | undefined
  let immediate: NodeJS.Immediate | undefined
  const timeout = new Promise<never>((_, reject) => {
    const fire = () => {
      const leftMs = startMs + ms - performance.now()
      if (leftMs > 0) timer = setTimeout(fire, Math.ceil(leftMs))
      else immediate = setImmediate(() => reject(new Error(`not settled within ${ms} ms`)))
    }
    timer = setTimeout(fire, ms)
  })
  try {
    return await Promise.race([promise, timeout])
  } finally {
    clearTimeout(timer)
    clearImmediate(immediate)
  }
}

/** Resolves to the signal's abort reason. Rejects if a timer due at `atMs` fires before the signal aborts. */
export function abortedBefore(signal: AbortSignal, atMs: number): Promise<Error> {
  const aborted = new Promise<Error>((resolve) => {
    if (signal.aborted) resolve(signal.reason)
    else signal.addEventListener('abort', () => resolve(signal.reason), { once: true })
  })
  return settlesWithin(atMs - performance.now(), aborted)
}

/** Resolves to the error that `promise` rejects with. */
export async function expectRejection(promise: Promise<unknown>): Promise<Error & { code?: string; key?: string }> {
  const result = await promise.then(
    (value) => ({ value }),
    (error) => ({ error }),
  )
  if ('error' in result) return result.error
  throw new Error(`expected a rejection, but the promise resolved to ${inspect(result.value)}`)
}
