import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterEach } from 'vitest'
import {
  createLocksmith,
  type LockEventName,
  type LockEvents,
  type LockInfo,
  type Locksmith,
  type LocksmithOptions,
} from '../../src/index.js'
import { withModeOptions } from './mode.mjs'
import { eventually } from './util/until.js'

/** Returns a function that creates locksmiths, by default on `store`. They are closed after each test. */
export function useLocksmiths(store?: { readonly url: string } | (() => LocksmithOptions)): (options?: LocksmithOptions) => Locksmith {
  const locksmiths: Locksmith[] = []
  afterEach(async () => {
    await Promise.all(locksmiths.splice(0).map((locksmith) => locksmith.close()))
  })
  return (options = {}) => {
    const hasOwnStore = store === undefined || (options.url ?? options.client ?? options.nodes ?? options.store) !== undefined
    const defaults = hasOwnStore ? {} : typeof store === 'function' ? store() : { url: store.url }
    const locksmith = createLocksmith(withModeOptions({ ...defaults, ...options }))
    locksmiths.push(locksmith)
    return locksmith
  }
}

/** Resolves to the waiters of a lock as soon as there are exactly `count`. */
export async function waitForWaiters(locksmith: Locksmith, name: string, count = 1): Promise<LockInfo[]> {
  // Retries queries that time out on a slow server.
  return eventually(
    async () => {
      const { pending } = await locksmith.query({ name })
      if (pending.length !== count) throw new Error(`found ${pending.length}`)
      return pending
    },
    // The waiter may be a process that has yet to start.
    { description: `${count} waiters for ${JSON.stringify(name)}`, timeoutMs: 30_000 },
  )
}

/** Resolves as soon as a lock has no holders and no waiters. */
export async function waitUntilFree(locksmith: Locksmith, name: string, timeoutMs = 5_000): Promise<void> {
  await eventually(
    async () => {
      const { held, pending } = await locksmith.query({ name })
      if (held.length + pending.length > 0) throw new Error(`${held.length} holders, ${pending.length} waiters`)
    },
    { description: `${JSON.stringify(name)} is free`, timeoutMs },
  )
}

/** Collects the messages published for an event while `work` runs. */
export async function collectEvents<K extends LockEventName>(event: K, work: () => Promise<unknown>): Promise<LockEvents[K][]> {
  const messages: LockEvents[K][] = []
  const listener = (message: unknown) => void messages.push(message as LockEvents[K])
  subscribe(event, listener)
  try {
    await work()
  } finally {
    unsubscribe(event, listener)
  }
  return messages
}

/** Resolves to the error that `promise` rejects with. @throws Error if the promise resolves */
export async function getRejection(promise: Promise<unknown>): Promise<any> {
  const result = await promise.then(
    () => ({ resolved: true }),
    (error) => ({ resolved: false, error }),
  )
  if ('error' in result) return result.error
  throw new Error('expected a rejection, but the promise resolved')
}
