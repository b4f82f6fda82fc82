import { afterAll, describe, test } from 'vitest'
import type { LockStore } from '../../../src/memory.js'
import { RedisStore } from '../../../src/store/redis/redis-store.js'
import type { ConformanceCase } from '../../../src/testing/case.js'
import { type StoreUnderTest, storeConformance } from '../../../src/testing/store-conformance.js'
import type { ConnectedClient, Library } from '../clients/libraries.js'
import { isLastToken, type Leftover } from '../servers/redis.js'

/** Short, as the cases wait for them; but a waiter outlives a machine that stands still for two seconds. */
export const TIMES = { claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 2_500 }

/** Cases of an engine's contract. One after the other: their leases are short, and a process that plays several at once lets them end. */
export function testCases(name: string, cases: readonly ConformanceCase[]): void {
  describe(name, () => {
    for (const one of cases) test(one.name, ({ skip }) => (one.skip === undefined ? one.run() : skip(`not applicable: ${one.skip}`)))
  })
}

/** What the stores of servers have of what a store may leave out. */
export const ALL_PARTS = { knowsOutcomes: true, canReleaseOne: true, canSteal: true, canDowngrade: true, canChangeLimit: true } as const

/** A free name leaves its last token, and for some time the ids that must not be granted, and what the last section came to. */
export function isTrace(left: Leftover): boolean {
  if (left.key.endsWith('}:outcome')) return left.ttlMs > 0
  const known = left.fields.every((field) => ['token', 'gone', 'ends', 'span'].includes(field) || /^\w+\.\d+$/.test(field))
  return isLastToken(left) || (left.type === 'hash' && left.ttlMs > 0 && left.fields.includes('gone') && known)
}

let opened = 0

/**
 * Two stores, as two processes have them, on a prefix that no case had before.
 *
 * @param openStore called for each, with its place
 * @param expectEmpty asserts that they have left nothing behind, when both are closed
 */
export function openPair<Store extends LockStore>(
  openStore: (prefix: string, place: number) => Store,
  expectEmpty: (prefix: string) => Promise<void> = async () => undefined,
): StoreUnderTest & { store: Store; peer: Store } {
  opened += 1
  const prefix = `case${opened}:`
  const [store, peer] = [openStore(prefix, 0), openStore(prefix, 1)]
  return {
    store,
    peer,
    async close() {
      await Promise.all([store.close(), peer.close()])
      await expectEmpty(prefix)
    },
  }
}

/**
 * The engine's contract over callers' clients of these libraries: two stores, each with a client of its own.
 *
 * @param where known when a case runs
 */
export function testStores<Where>(libraries: readonly Library<Where>[], where: () => Where, isCluster = false): void {
  for (const { name, connect } of libraries) {
    // Connected once: a store leaves its caller's client as it was, and to connect takes longer than most cases.
    let connected: Promise<ConnectedClient[]> | undefined
    afterAll(async () => void (await Promise.all(((await connected) ?? []).map(({ dispose }) => dispose()))))
    const open = async () => {
      connected ??= Promise.all([connect(where()), connect(where())])
      const clients = await connected
      return openPair((prefix, place) => new RedisStore({ client: (clients[place] as ConnectedClient).another(), prefix, ...TIMES }))
    }
    testCases(name, storeConformance({ ...TIMES, ...ALL_PARTS, ...(isCluster ? { hintsOnly: true } : { seesWhoIsGone: true }), open }))
  }
}
