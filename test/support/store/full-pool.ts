import { expect } from 'vitest'
import type { Locksmith } from '../../../src/index.js'

const TTL_MS = 3_000
/** How long a batch must fill the pool, so that a lease expires unless it is renewed on another connection. */
export const BATCH_MS = 1.5 * TTL_MS

/**
 * Asserts that a holder keeps its lock, while another locksmith waits for it.
 *
 * @param runBatch fills the pool of the client that `holder` was given, for {@link BATCH_MS}
 */
export async function expectHeldDuringBatch(holder: Locksmith, other: Locksmith, name: string, runBatch: () => Promise<unknown>) {
  const lock = await holder.acquire(name, { ttlMs: TTL_MS })
  const waiting = other.using(name, () => 'granted')
  expect(await Promise.race([waiting, runBatch().then(() => 'the batch has ended')])).toBe('the batch has ended')
  expect(await lock.release()).toEqual({ released: true })
  expect(await waiting).toBe('granted')
}
