import { expect } from 'vitest'
import type { ClaimRequest, Grant, LockStore } from '../../../src/memory.js'
import { until } from '../util/until.js'

/**
 * Asserts that a store returns every optional reply field. The conformance suite checks only the fields that are present, and local handoff
 * is impossible without them.
 */
export async function expectOptionalFields(store: LockStore): Promise<void> {
  const grants: Grant[] = []
  const noop = () => undefined
  const listener = { changed: noop, othersWait: noop, restored: noop, disconnected: noop, warning: noop }
  const unsubscribe = await store.listen('one', { ...listener, granted: (_, grant) => grants.push(grant) })
  const defaults = { name: 'parts', permits: 1, ttlMs: 60_000, priority: 0, ticket: 0, queue: true, info: '' } as const
  const acquire = (id: string, mode: ClaimRequest['mode'] = 'exclusive') => store.acquire({ ...defaults, id, mode, limit: 0 })

  expect(await acquire('one.1')).toMatchObject({ status: 'granted', othersWait: false, allowsHandoff: true })
  expect(await acquire('one.2')).toMatchObject({ status: 'waiting', waiters: 1, newTicket: expect.any(Number) })
  expect(await acquire('one.3', 'counted')).toMatchObject({ status: 'waiting', waiters: 2 })
  expect(await acquire('one.1')).toMatchObject({ status: 'granted', othersWait: true, allowsHandoff: true })
  await store.release('parts', 'one.1')
  await until(() => grants.length === 1, { description: 'the first waiter is notified' })
  await store.release('parts', 'one.2')
  await until(() => grants.length === 2, { description: 'the second waiter is notified' })
  expect(grants).toMatchObject([
    { othersWait: true, allowsHandoff: true },
    { othersWait: false, allowsHandoff: true },
  ])
  await store.release('parts', 'one.3')
  expect(await acquire('one.4', 'counted')).toMatchObject({ status: 'granted', othersWait: false, allowsHandoff: true })
  await store.release('parts', 'one.4')
  await unsubscribe()
}
