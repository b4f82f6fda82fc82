import { createLocksmith } from 'halocksmith'
import { type ClientError, type RedisClient, toRedisClient } from 'halocksmith/clients'
import { MemoryStore } from 'halocksmith/memory'
import type * as Store from 'halocksmith/store'
import { storeConformance, TestStore } from 'halocksmith/testing'

class LegacyStore implements Store.LockStore {
  readonly claimWindowMs = 5_000
  readonly checkEveryMs = 2_000
  readonly knowsDeath = false
  readonly listensLater = true
  problem: Store.StoreFailure | undefined

  constructor(private readonly inner: Store.LockStore) {}

  get hasAnswered(): boolean {
    return this.inner.hasAnswered
  }

  listen(session: string, listener: Store.SessionListener) {
    return this.inner.listen(session, listener)
  }

  async acquire(request: Store.ClaimRequest): Promise<Store.ClaimReply> {
    const reply = await this.inner.acquire({ ...request, orOutcome: request.orOutcome })
    if (reply.status === 'granted') return { ...reply, canHandOn: reply.canHandOn }
    return reply.status === 'waiting' ? { ...reply, patience: reply.patience } : reply
  }

  renew(name: string, id: string, ttlMs: number, holder?: Store.Successor, minReplicas?: number, life?: Store.Life) {
    return this.inner.renew(name, id, ttlMs, holder, minReplicas, life)
  }

  release(name: string, id: string, options?: Store.ReleaseOptions) {
    const outcome: Store.SectionOutcome | undefined = options?.outcome
    return this.inner.release(name, id, { ...options, outcome })
  }

  query(filter: Store.StoreFilter): Promise<Store.StoreOverview> {
    return this.inner.query(filter)
  }

  forceRelease(name: string) {
    return this.inner.forceRelease(name)
  }

  close() {
    return this.inner.close()
  }
}

class LegacySubclass extends TestStore {
  override readonly hasAnswered = true
  // These do not override a declared member, so they need no `override` modifier.
  readonly knowsDeath = false

  get problem(): Store.StoreFailure | undefined {
    return undefined
  }
}

const store = new LegacyStore(new MemoryStore())
export const locksmiths = [createLocksmith({ store }), createLocksmith({ store: new LegacySubclass() })]
export const hasAnswered: true = new MemoryStore().hasAnswered

export const cases = storeConformance({
  open: async () => ({ store, close: () => store.close() }),
  seesWhoIsGone: true,
  asksRegularly: true,
  knowsOutcomes: true,
  knowsDeath: false,
})

const adapter = toRedisClient({})
export const problem: ClientError | undefined = adapter.problem
export const legacyAdapter: RedisClient = {
  ...adapter,
  hidesServers: false,
  follows: true,
  problem,
  lookAgain: (replyCode, key) => adapter.lookAgain?.(replyCode, key),
  keepDatabase: (script) => adapter.keepDatabase?.(script),
  commandLast: (args, key) => adapter.commandLast?.(args, key),
}
