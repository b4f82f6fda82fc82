import { expect, test } from 'vitest'
import { type LockStore, OptionFailure } from '../../../../src/store/store.js'
import { useRedis } from '../../../support/servers/redis.js'
import { testCases } from '../../../support/store/store-cases.js'
import { openQuorumStore, quorumSuite } from './quorum-store-suite.js'

const servers = [useRedis({ shared: true }), useRedis({ shared: true }), useRedis({ shared: true })]

testCases('three servers', quorumSuite(servers))

test('rejects operations that need a single authoritative server', async () => {
  const store = openQuorumStore(servers, 'refused:')
  const claim = { name: 'a', id: 'one.1', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 10_000, priority: 0, ticket: 0 } as const
  for (const feature of [{ acceptCachedResult: true }, { steal: true }]) {
    await expect(store.acquire({ ...claim, queue: false, info: '', ...feature })).rejects.toThrow(OptionFailure)
  }
  expect([(store as LockStore).forget, (store as LockStore).downgrade]).toEqual([undefined, undefined])
  expect(await store.query({})).toEqual({ held: [], pending: [] })
  await store.close()
})
