/** Q2: the release of a lock with `minHoldMs` is delayed on a slow server, and a cancellation of the same claim gets there first. */

import { expect, onTestFinished, test, vi } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import type { QuorumNode } from '../../../../src/store/redis/quorum/quorum-node.js'
import { QuorumStore } from '../../../../src/store/redis/quorum/quorum-store.js'
import type { RedisStore } from '../../../../src/store/redis/redis-store.js'
import { StoreFailure } from '../../../../src/store/store.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { expectGrant, TTL_MS } from '../../../support/store/claims.js'
import { until } from '../../../support/util/until.js'

const ID = 's.1'
const MIN_HOLD = { keepMs: TTL_MS }
const TIMEOUT = new StoreFailure('unreachable', 'no response')

const never = () => new Promise<never>(() => {})

interface Fixture {
  readonly store: QuorumStore
  /** The store of another process. */
  readonly peer: QuorumStore
  /** Resolves when the slow server has granted the lock. */
  acquire(): Promise<void>
}

function open(servers: readonly RedisServer[]): QuorumStore {
  const nodes = servers.map(({ host, port, url }) => ({
    label: url,
    client: new BuiltinClient({ options: { socket: { host, port } }, label: url }),
  }))
  const store = new QuorumStore({ nodes, prefix: 'p:' })
  onTestFinished(() => store.close())
  return store
}

const getNodes = (store: QuorumStore) => (store as unknown as { nodes: QuorumNode[] }).nodes
const getSlowStore = (store: QuorumStore) => getNodes(store)[0]?.store as RedisStore

/** The slow server executes the next claim, but does not reply. Returns the function that makes this request time out. */
function loseReplyToClaim(store: QuorumStore): () => void {
  const slow = getSlowStore(store)
  const acquire = slow.acquire.bind(slow)
  let timeOut = () => {}
  const timeout = new Promise<never>((_, reject) => (timeOut = () => reject(TIMEOUT)))
  vi.spyOn(slow, 'acquire').mockImplementationOnce((request) => Promise.race([acquire(request).then(never), timeout]))
  return timeOut
}

const CASES: Record<string, (fixture: Fixture) => Promise<unknown>> = {
  async 'a claim that has timed out before the release'({ store, acquire }) {
    const timeOut = loseReplyToClaim(store)
    await acquire()
    timeOut()
    await until(() => getNodes(store)[0]?.isFailing)
    await store.release('k', ID, MIN_HOLD)
  },

  async 'a claim that times out after the release'({ store, acquire }) {
    const timeOut = loseReplyToClaim(store)
    await acquire()
    vi.spyOn(getSlowStore(store), 'release').mockImplementationOnce(never)
    await store.release('k', ID, MIN_HOLD)
    timeOut()
  },

  async 'a renewal that finds the lock released on the other servers'({ store, acquire }) {
    await acquire()
    vi.spyOn(getSlowStore(store), 'release').mockImplementationOnce(never)
    vi.spyOn(getSlowStore(store), 'renew').mockImplementationOnce(never)
    await store.release('k', ID, MIN_HOLD)
    expect(await store.renew('k', ID, TTL_MS)).toEqual({ status: 'lost' })
  },

  async 'the requests of the process from which the lock was restored'({ peer, acquire }) {
    await acquire()
    vi.spyOn(getSlowStore(peer), 'release').mockImplementationOnce(never)
    await peer.release('k', ID, MIN_HOLD)
  },
}

test.for(Object.entries(CASES))('a slow server keeps a released lock after the cleanup for %s', async ([, release], { skip }) => {
  const { servers } = await startQuorumServers(3, skip)
  const [store, peer] = [open(servers), open(servers)]
  const slowServer = servers[0] as RedisServer
  const isHolder = async (id: string) => /^x/.test(await slowServer.command('HGET', 'p:{k}', id))
  // A new server first refuses requests, until it has been admitted.
  await until(() => Promise.all(getNodes(store).map((node) => node.request(1, (one) => one.query({ name: 'k' })))).catch(() => false))

  const acquire = async () => {
    await expectGrant(store, ID)
    await until(() => isHolder(ID))
  }
  await release({ store, peer, acquire })

  await until(async () => !(await isHolder(ID)))
  expect(await isHolder(`${ID}.kept`)).toBe(true)
})
