/**
 * Uses a caller's client through an adapter. Adapters listen to events of the client and have to be closed, but a fence is never closed. So
 * an adapter exists only while calls are under way, and for the rest of that turn of the event loop, so that a series of writes can share
 * it.
 */

import { type RedisClient, toRedisClient } from '../store/redis/clients/index.js'
import { setImmediate } from '../util/time/native-timers.js'

interface CachedAdapter {
  readonly adapter: RedisClient
  refCount: number
}

const loans = new WeakMap<object, CachedAdapter>()

/** @throws LockOptionError it is no client of a supported library */
export function checkClient(client: unknown): asserts client is object {
  giveBack(client as object, take(client as object))
}

/** Calls `use` with the adapter for a client, and returns its result. */
export async function withAdapter<T>(client: object, use: (port: RedisClient) => Promise<T>): Promise<T> {
  const loan = take(client)
  try {
    return await use(loan.adapter)
  } finally {
    giveBack(client, loan)
  }
}

function take(client: object): CachedAdapter {
  const loan = loans.get(client) ?? { adapter: toRedisClient(client), refCount: 0 }
  loans.set(client, loan)
  loan.refCount += 1
  return loan
}

/**
 * Closes the adapter, which removes its listeners, when nobody uses it any more. The caller may have passed an adapter as the client; that
 * stays open.
 */
function giveBack(client: object, loan: CachedAdapter): void {
  loan.refCount -= 1
  setImmediate(() => {
    if (loan.refCount > 0 || loans.get(client) !== loan) return
    loans.delete(client)
    if (loan.adapter !== client) loan.adapter.close().catch(() => {})
  })
}
