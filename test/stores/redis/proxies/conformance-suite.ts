import { afterAll, describe } from 'vitest'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import type { RedisClient } from '../../../../src/store/redis/clients/client.js'
import { RedisStore, type RedisStoreOptions } from '../../../../src/store/redis/redis-store.js'
import type { StoreFilter, StoreSnapshot } from '../../../../src/store/store.js'
import { storeConformance } from '../../../../src/testing/conformance/store/suite.js'
import type { ConnectedClient } from '../../../support/clients/libraries.js'
import type { TestRedis } from '../../../support/servers/redis.js'
import { type ProxyKind, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { ALL_CAPABILITIES, isExpectedResidue, openPair, TEST_TIMINGS, testCases } from '../../../support/store/store-cases.js'
import { fillMemory, openRedisStore } from '../conformance/redis-store-suite.js'
import { getClientLibrary, getHandshake, URL_OPTION } from './applications.js'

/** The proxies do not forward SUBSCRIBE, so these cases are left out. In all others, waiters poll. */
const NEEDS_NOTIFICATIONS = [
  // These test a pushed grant before its waiter sends another request.
  'requests: restores the queue position from the ticket after an unconfirmed grant expires',
  'grants: limits a pushed grant to the claim window and reports its expiry accurately',
  'grants: passes a pushed grant to the next waiter if it is not confirmed',
  'handing on: reports othersWait in a grant reply',
  // These wait for a notification of a holder.
  'handing on: notifies the only waiter once when another session queues, but not when its own session does',
  'overview: forceRelease removes and notifies all holders, and grants the next waiter',
  'overview: forceRelease with an id removes only that holder, and grants the next waiter',
  'steals: grants the lock exclusively and notifies the previous holders',
  // These wait for the notification that a result is there.
  'outcomes: delivers the result to all waiters on release and dequeues them',
  'outcomes: releases the grant of a waiter that receives the result, and grants the next waiter',
  'outcomes: grants the lock to a waiter that accepts no result, and delivers the result to the waiters behind it',
  'outcomes: forget removes the result for new claims but not for existing waiters',
  'full memory: stores, delivers and forgets a cached result',
]

/** redis 0.7 cannot open a second connection, so these cases are left out for it too. */
const NEEDS_SECOND_CONNECTION = [
  // Without a trial, WAIT is sent, and twemproxy closes the connection instead of refusing it.
  'claims: rejects a claim and a renewal whose minReplicas cannot be met, and releases the unconfirmed grant',
  // Without notifications, `listen()` has nothing to send, and so nothing to reject.
  'overview: rejects every call with a StoreFailure after close, and allows a second close',
]

/** Each handoff waits for a poll, and some cases have hundreds. */
const TIMINGS = { ...TEST_TIMINGS, checkEveryMs: 5 }

/** Runs the store conformance suite behind a proxy, once for each client. */
export function testConformance(kind: ProxyKind, clientIds: readonly string[]): void {
  describe(`behind ${kind.name}`, () => {
    const shards = useShards({ shared: true })
    const proxy = useShardingProxy(kind, shards)

    for (const id of clientIds) {
      const getClients = useClientPair(id, kind, proxy)
      const open = async () => {
        const clients = await getClients()
        return openPair(
          (prefix, index) => new ListingStore({ client: clients[index] as RedisClient, prefix, ...TIMINGS }, shards),
          async (prefix) => void (await Promise.all(shards.map((shard) => shard.expectEmpty(prefix, isExpectedResidue)))),
        )
      }
      const cases = storeConformance({ ...TIMINGS, ...ALL_CAPABILITIES, polls: true, fillMemory: () => fillMemory(...shards), open })
      const omitted = id === 'redis 0.7' ? [...NEEDS_NOTIFICATIONS, ...NEEDS_SECOND_CONNECTION] : NEEDS_NOTIFICATIONS
      testCases(
        id,
        cases.filter(({ name }) => !omitted.includes(name)),
      )
    }
  })
}

/** Returns a function that creates two adapters. External clients connect only once, because that takes longer than most cases. */
function useClientPair(id: string, kind: ProxyKind, proxy: { readonly port: number; readonly url: string }): () => Promise<RedisClient[]> {
  if (id === URL_OPTION) {
    const create = () => new BuiltinClient({ options: { socket: { host: '127.0.0.1', port: proxy.port } }, label: proxy.url })
    return async () => [create(), create()]
  }

  const { connect } = getClientLibrary(id, getHandshake(kind))
  let connected: Promise<ConnectedClient[]> | undefined
  afterAll(async () => void (await Promise.all(((await connected) ?? []).map(({ dispose }) => dispose()))))
  return async () => {
    connected ??= Promise.all([connect(proxy.port), connect(proxy.port)])
    return (await connected).map(({ createAdapter }) => createAdapter())
  }
}

/**
 * Every case ends with a listing, which the proxies cannot serve, so this store lists the locks on the servers themselves. The case then
 * releases those by name through the proxy, which also exposes a lock that is on the wrong server.
 */
class ListingStore extends RedisStore {
  private readonly shardStores: RedisStore[]

  constructor(options: RedisStoreOptions, shards: readonly TestRedis[]) {
    super(options)
    this.shardStores = shards.map((shard) => openRedisStore(shard, options.prefix))
  }

  override async query(filter: StoreFilter): Promise<StoreSnapshot> {
    if (filter.name !== undefined) return super.query(filter)

    const snapshots = await Promise.all(this.shardStores.map((store) => store.query(filter)))
    return { held: snapshots.flatMap(({ held }) => held), pending: snapshots.flatMap(({ pending }) => pending) }
  }

  override async close(): Promise<void> {
    await Promise.all([super.close(), ...this.shardStores.map((store) => store.close())])
  }
}
