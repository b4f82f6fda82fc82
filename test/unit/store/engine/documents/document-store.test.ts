import { beforeEach, describe, expect, test, vi } from 'vitest'
import type {
  BackendListener,
  DocumentSnapshot,
  DocumentUpdate,
  ListFilter,
  LockDocument,
  OperationBatch,
} from '../../../../../src/store/engine/documents/backend.js'
import { MAX_BATCH_SIZE } from '../../../../../src/store/engine/documents/operation-batcher.js'
import { decodeState, encodeState } from '../../../../../src/store/engine/documents/state-codec.js'
import { type ClaimRequest, StoreFailure } from '../../../../../src/store/store.js'
import { type DocumentStoreFixture, openDocumentStore, TEST_TIMINGS } from '../../../../support/store/documents.js'
import { MemoryBackend } from '../../../../support/store/memory-backend.js'
import { createSpyListener } from '../../../../support/store/session-listener.js'

/** Cases that the single-process conformance suite cannot cover: which process detects a holder's exit, and which waiters are notified. */

const DEFAULT_REQUEST = {
  name: 'k',
  mode: 'exclusive',
  permits: 1,
  limit: 0,
  ttlMs: 60_000,
  priority: 0,
  ticket: 0,
  queue: true,
  info: '',
} as const
const claim = (id: string, overrides: Partial<ClaimRequest> = {}): ClaimRequest => ({ ...DEFAULT_REQUEST, id, ...overrides })

/** Delivers notifications in reverse order, as can happen when they come from different processes. */
class ReorderingBackend extends MemoryBackend {
  static readonly FIRST_MS = 50
  private delayMs = ReorderingBackend.FIRST_MS

  override listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    const heard = (text: string) => void documents.clock.after(this.delayMs--, () => listener.onMessage(text))
    return super.listen(session, { ...listener, onMessage: heard })
  }
}

let documents: DocumentStoreFixture
beforeEach(() => {
  documents = openDocumentStore()
})

async function subscribe(session: string) {
  const listener = createSpyListener()
  return { ...listener, end: await documents.store.listen(session, listener) }
}

test('sets hasAnswered only after the first reply', async () => {
  expect(documents.store.hasAnswered).toBe(false)
  await documents.store.acquire(claim('a.1'))
  expect(documents.store.hasAnswered).toBe(true)
})

test('grants a try-acquire when the holder has exited undetected', async () => {
  const [holder] = [await subscribe('a'), await subscribe('b')]
  await documents.store.acquire(claim('a.1'))
  expect((await documents.store.acquire(claim('b.1', { queue: false }))).status).toBe('busy')
  const exits = documents.backend.exits as { check: unknown }
  exits.check = async () => {
    await holder.end()
    return true
  }
  expect((await documents.store.acquire(claim('b.2', { queue: false }))).status).toBe('granted')
})

describe('when another process detects the exit of a holder first', () => {
  test('notifies a local waiter to retry', async () => {
    const [, waiter] = [await subscribe('a'), await subscribe('b')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await documents.notifyExited(['c'], false)
    expect(waiter.changed).not.toHaveBeenCalled()
    await documents.notifyExited(['a'], false)
    expect(waiter.changed.mock.calls).toEqual([['b.1']])
  })

  test('notifies a waiter that was queued before that holder was granted the lock', async () => {
    const [, waiter, next] = [await subscribe('a'), await subscribe('b'), await subscribe('c')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await documents.store.acquire(claim('c.1', { priority: 1 }))
    await documents.store.release('k', 'a.1')
    await documents.clock.advance(0)
    expect(next.granted).toHaveBeenCalledOnce()
    await documents.notifyExited(['c'], false)
    expect(waiter.changed.mock.calls).toEqual([['b.1']])
  })

  test('notifies a waiter that became next only because its predecessor canceled', async () => {
    const [, , , waiter] = [await subscribe('a'), await subscribe('b'), await subscribe('c'), await subscribe('d')]
    for (const id of ['a.1', 'b.1', 'c.1', 'd.1']) await documents.store.acquire(claim(id))
    await documents.store.release('k', 'a.1')
    await documents.store.release('k', 'c.1', { withdraw: true })
    await documents.clock.advance(0)
    await documents.notifyExited(['b'], false)
    expect(waiter.changed.mock.calls).toEqual([['d.1']])
  })

  test('notifies a waiter whose latest notification was about an earlier holder', async () => {
    documents = openDocumentStore(ReorderingBackend)
    const [, , , waiter] = [await subscribe('a'), await subscribe('b'), await subscribe('c'), await subscribe('d')]
    for (const id of ['a.1', 'b.1', 'd.1']) await documents.store.acquire(claim(id))
    await documents.store.release('k', 'a.1')
    await documents.store.acquire(claim('c.1', { priority: 1 }))
    await documents.store.release('k', 'b.1')
    await documents.clock.advance(ReorderingBackend.FIRST_MS)
    await documents.notifyExited(['c'], false)
    expect(waiter.changed.mock.calls).toEqual([['d.1']])
  })

  test('does not notify a session that has unsubscribed', async () => {
    const [, waiter] = [await subscribe('a'), await subscribe('b')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await waiter.end()
    await documents.notifyExited(['a'], false)
    expect(waiter.changed).not.toHaveBeenCalled()
  })
})

describe('a waiter behind other waiters', () => {
  async function enqueue() {
    const [, , ahead, waiter] = [await subscribe('a'), await subscribe('b'), await subscribe('c'), await subscribe('d')]
    for (const id of ['a.1', 'b.1', 'c.1', 'd.1']) await documents.store.acquire(claim(id))
    return { ahead, waiter }
  }

  test('monitors only the one directly ahead of it', async () => {
    const { waiter } = await enqueue()
    await documents.notifyExited(['b'], false)
    expect(waiter.changed).not.toHaveBeenCalled()
    await documents.notifyExited(['c'], false)
    expect(waiter.changed.mock.calls).toEqual([['d.1']])
  })

  test('monitors the next one ahead if that one cancels', async () => {
    const { waiter } = await enqueue()
    await documents.store.release('k', 'c.1', { withdraw: true })
    await documents.clock.advance(0)
    await documents.notifyExited(['b'], false)
    expect(waiter.changed.mock.calls).toEqual([['d.1']])
  })

  test('monitors a claim that overtakes it', async () => {
    const { ahead } = await enqueue()
    await subscribe('e')
    await documents.store.release('k', 'b.1', { withdraw: true })
    await documents.store.acquire(claim('e.1', { priority: 1 }))
    await documents.clock.advance(0)
    await documents.notifyExited(['e'], false)
    expect(ahead.changed.mock.calls).toEqual([['c.1']])
  })

  test('removes the one ahead if it has exited and is still queued', async () => {
    const { ahead } = await enqueue()
    const entries = [...documents.backend.documents]
    await ahead.end()
    for (const [name, document] of entries) documents.backend.documents.set(name, document)
    expect(await documents.store.acquire(claim('d.1'))).toMatchObject({ status: 'waiting', waiters: 2 })
  })
})

describe('a waiter that does not poll for a long time', () => {
  async function releaseAfterLongWait() {
    const [, waiter] = [await subscribe('a'), await subscribe('b')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await documents.clock.advance(10 * TEST_TIMINGS.waiterLifeMs)
    await documents.store.release('k', 'a.1')
    await documents.clock.advance(0)
    return waiter.granted
  }

  test('keeps its queue position while its process is alive', async () => {
    expect(await releaseAfterLongWait()).toHaveBeenCalledOnce()
  })

  test('loses its queue position if the backend cannot detect process exit', async () => {
    documents = openDocumentStore(
      class extends MemoryBackend {
        override readonly exits = undefined
      },
    )
    expect(await releaseAfterLongWait()).not.toHaveBeenCalled()
  })
})

describe('while a transaction guards the lock', () => {
  let isGuarded: boolean

  class GuardedBackend extends MemoryBackend {
    override update<Result>(name: string, apply: (snapshot: DocumentSnapshot) => DocumentUpdate<Result>): Promise<Result> {
      return super.update(name, (snapshot) => apply({ ...snapshot, isGuarded }))
    }
  }

  beforeEach(async () => {
    isGuarded = false
    documents = openDocumentStore(GuardedBackend)
    await subscribe('a')
    await documents.store.acquire(claim('a.1'))
  })

  test('a release grants the lock to the next waiter only after the transaction has ended', async () => {
    const waiter = await subscribe('b')
    await documents.store.acquire(claim('b.1'))
    isGuarded = true
    await documents.store.release('k', 'a.1')
    await documents.clock.advance(60)
    expect(waiter.granted).not.toHaveBeenCalled()
    isGuarded = false
    await documents.clock.advance(20)
    expect(waiter.granted).toHaveBeenCalledOnce()
  })

  test('a release does not start polling if there are no waiters', async () => {
    isGuarded = true
    await documents.store.release('k', 'a.1')
    expect(documents.clock.pending).toBe(0)
  })
})

describe('a release on a server that may lag', () => {
  beforeEach(async () => {
    Object.assign(documents.backend, { mayLag: true })
    await subscribe('a')
    await documents.store.acquire(claim('a.1'))
  })

  test('is repeated if it has missed its holder in an outdated document', async () => {
    const outdated = { document: undefined, nowMs: 0, isListening: () => true }
    vi.spyOn(documents.backend, 'update').mockImplementationOnce(async (_name, apply) => apply(outdated).result)
    expect(await documents.store.release('k', 'a.1')).toEqual({ status: 'released' })
    expect((await documents.store.query({ name: 'k' })).held).toEqual([])
  })

  test('waits for the server to catch up before it reports a miss', async () => {
    const { backend, store } = documents
    const latest = backend.documents.get('k') as LockDocument
    backend.documents.delete('k')
    const list = backend.list.bind(backend)
    backend.list = (filter: ListFilter) => {
      if (filter.name === 'k' && filter.needsLatest) backend.documents.set('k', latest)
      return list(filter)
    }
    expect(await store.release('k', 'a.1')).toEqual({ status: 'released' })
  })

  test.each([
    ['finds its holder', 'a.1', {}, 'released', 0],
    ['withdraws an unknown claim', 'a.2', { withdraw: true }, 'absent', 0],
    ['finds no holder', 'a.2', {}, 'absent', 1],
  ])('reads the latest document only after a miss: if it %s', async (_, id, options, status, readCount) => {
    const list = vi.spyOn(documents.backend, 'list')
    expect(await documents.store.release('k', id, options)).toEqual({ status })
    expect(list).toHaveBeenCalledTimes(readCount)
  })
})

test('the write deadline is the expiry of the current lease, and no longer applies once the lease has expired', async () => {
  const remainingMs: number[] = []
  documents = openDocumentStore(
    class extends MemoryBackend {
      override update<Result>(name: string, apply: (snapshot: DocumentSnapshot) => DocumentUpdate<Result>): Promise<Result> {
        return super.update(name, (snapshot) => {
          const update = apply(snapshot)
          remainingMs.push(update.writeDeadlineMs - snapshot.nowMs)
          return update
        })
      }
    },
  )
  await documents.store.acquire(claim('a.1', { ttlMs: 1_000 }))
  await documents.clock.advance(999)
  await documents.store.acquire(claim('b.1'))
  await documents.clock.advance(1)
  await documents.store.acquire(claim('b.1'))
  expect(remainingMs).toEqual([Number.POSITIVE_INFINITY, 1, Number.POSITIVE_INFINITY])
})

test('the poll multiplier of a waiter is its queue position, up to 15', async () => {
  await subscribe('a')
  await documents.store.acquire(claim('a.0'))
  for (let position = 1; position <= 16; position++) {
    expect(await documents.store.acquire(claim(`a.${position}`))).toMatchObject({ pollMultiplier: Math.min(position, 15) })
  }
})

test('keepForMs extends a lease only if the store can detect the exit of the holder', async () => {
  const lease = { ttlMs: 1_000, keepForMs: 5_000 }
  const nowMs = documents.clock.now()
  await subscribe('a')
  expect(await documents.store.acquire(claim('a.1', lease))).toMatchObject({ status: 'granted', validUntilMs: nowMs + 5_000 })
  expect(await documents.store.acquire(claim('b.1', { ...lease, name: 'other' }))).toMatchObject({
    status: 'granted',
    validUntilMs: nowMs + 1_000,
  })
})

test('a poll rewrites the document only if the timestamp of the waiter is a quarter of waiterLifeMs old', async () => {
  documents = openDocumentStore(
    class extends MemoryBackend {
      override readonly exits = undefined
    },
  )
  const pollAfter = async (delayMs: number) => {
    await documents.clock.advance(delayMs)
    await documents.store.acquire(claim('b.1'))
    return documents.backend.documents.get('k')
  }
  await documents.store.acquire(claim('a.1'))
  const queued = await pollAfter(0)
  expect(await pollAfter(TEST_TIMINGS.waiterLifeMs / 4 - 1)).toBe(queued)
  expect(await pollAfter(1)).not.toBe(queued)
})

test('a lock with 10,000 holders and waiters rejects only new waiters', async () => {
  const { store, backend } = documents
  await subscribe('a')
  for (const id of ['a.holder', 'a.waiter']) await store.acquire(claim(id))
  const document = backend.documents.get('k')!
  const nowMs = Number.parseFloat(document.state)
  const state = decodeState(document, nowMs)
  state.queue = state.queue.flatMap((waiter) =>
    Array.from({ length: 9_998 }, (_, i) => ({ ...waiter, claim: { ...waiter.claim, id: `a.${i}` } })),
  )
  backend.documents.set('k', encodeState(state, nowMs))
  expect(await store.acquire(claim('a.last'))).toMatchObject({ status: 'waiting', waiters: 9_999 })
  await expect(store.acquire(claim('a.excess'))).rejects.toMatchObject({
    kind: 'refused',
    message: expect.stringContaining('10000 holders'),
  })
  expect(await store.acquire(claim('a.last'))).toMatchObject({ status: 'waiting', waiters: 9_999 })
  expect(await store.acquire(claim('a.try', { queue: false }))).toEqual({ status: 'busy' })
})

describe('concurrent operations on one lock', () => {
  let onRetry: ((batch: OperationBatch) => void) | undefined
  let updates: DocumentUpdate<unknown>[]
  let isGuarded: boolean

  /** Applies updates asynchronously, and rejects documents that contain a certain value. */
  class DeferringBackend extends MemoryBackend {
    readonly isValueError = () => true

    override async update<Result>(
      name: string,
      apply: (snapshot: DocumentSnapshot) => DocumentUpdate<Result>,
      batch: OperationBatch,
    ): Promise<Result> {
      await undefined
      batch.collect()
      onRetry?.(batch)
      const holdersOnly = batch.renewalCount === batch.size
      return super.update(name, (snapshot) => {
        const { document } = snapshot
        const update = apply({ ...snapshot, isGuarded, document: holdersOnly && document ? { state: document.state } : document })
        if (update.document?.queue?.includes('invalid')) throw new StoreFailure('refused', 'invalid value')
        updates.push(update)
        return holdersOnly && update.document ? { ...update, document: { ...update.document, queue: document?.queue } } : update
      })
    }
  }

  const getWaiterIds = async () => (await documents.store.query({})).pending.map(({ id }) => id)

  beforeEach(async () => {
    updates = []
    onRetry = undefined
    isGuarded = false
    documents = openDocumentStore(DeferringBackend)
    await subscribe('a')
    await documents.store.acquire(claim('a.0'))
    updates = []
  })

  test('share updates, keep their order, and are visible to a later query', async () => {
    const ids = Array.from({ length: 2 * MAX_BATCH_SIZE + 1 }, (_, i) => `a.${i + 1}`)
    const replies = Promise.all(ids.map((id) => documents.store.acquire(claim(id))))
    expect(await getWaiterIds()).toEqual(ids)
    expect(await replies).toMatchObject(ids.map((_, i) => ({ status: 'waiting', waiters: i + 1 })))
    expect(updates).toHaveLength(3)
  })

  test('see the queue even if they follow a renewal, which does not', async () => {
    const { store } = documents
    await store.acquire(claim('a.1'))
    await Promise.all([store.renew('k', 'a.0', 90_000), store.acquire(claim('a.2')), store.renew('k', 'a.0', 99_000)])
    expect(await getWaiterIds()).toEqual(['a.1', 'a.2'])
    expect(updates).toHaveLength(2)
  })

  test('join an update that is being retried, and are applied once', async () => {
    let later: Promise<number> | undefined
    onRetry = (batch) => {
      later ??= documents.store.forceRelease('k')
      batch.collect()
    }
    await documents.store.acquire(claim('a.1'))
    expect([await later, updates[0]?.result]).toMatchObject([1, [{ status: 'waiting' }, 1]])
    expect(await documents.store.renew('k', 'a.1', 1_000)).toMatchObject({ status: 'held' })
  })

  test.each([
    ['the backend rejects the value of one', { info: 'invalid' }],
    ['one is a steal that a transaction blocks', { steal: true, queue: false }],
  ])('succeed if %s', async (_, overrides) => {
    isGuarded = 'steal' in overrides
    const requests = [claim('a.1'), claim('a.2', overrides), claim('a.3')]
    const results = await Promise.allSettled(requests.map((request) => documents.store.acquire(request)))
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
    expect(await getWaiterIds()).toEqual(['a.1', 'a.3'])
  })

  test('report a change of hands even if the new holder has already released the lock', async () => {
    const { store } = documents
    const [, reply] = await Promise.all([store.release('k', 'a.0'), store.acquire(claim('a.1')), store.release('k', 'a.1')])
    expect(reply).toMatchObject({ status: 'granted', fencingToken: updates[0]?.newToken })
    expect(updates).toHaveLength(1)
  })

  test('make a new waiter monitor a claim that overtakes it in the same update', async () => {
    const [waiter] = [await subscribe('b'), await subscribe('c')]
    await Promise.all([documents.store.acquire(claim('b.1')), documents.store.acquire(claim('c.1', { priority: 1 }))])
    await documents.notifyExited(['c'], false)
    expect(waiter.changed.mock.calls).toEqual([['b.1']])
  })
})

test("the first process to detect a holder's exit grants the lock to the next waiter", async () => {
  const [holder, waiter] = [await subscribe('a'), await subscribe('b')]
  await documents.store.acquire(claim('a.1'))
  await documents.store.acquire(claim('b.1'))
  await holder.end()
  expect(waiter.granted).toHaveBeenCalledExactlyOnceWith('b.1', expect.anything())
})

test('a waiter that polls after the lease has expired gets the lock in the reply, without a notification', async () => {
  const waiter = await subscribe('b')
  await documents.store.acquire(claim('a.1', { ttlMs: 100 }))
  await documents.store.acquire(claim('b.1'))
  await documents.clock.advance(100)
  expect((await documents.store.acquire(claim('b.1'))).status).toBe('granted')
  expect(waiter.granted).not.toHaveBeenCalled()
})

test('with a monotonic clock, deletes a document only when its lock is free', async () => {
  documents.backend.hasMonotonicClock = true
  await documents.store.acquire(claim('a.1'))
  expect(documents.backend.documents.size).toBe(1)
  await documents.clock.advance(10)
  await documents.store.release('k', 'a.1')
  expect(documents.backend.documents.size).toBe(0)
})

test('reports a new token to the backend whenever the holder changes, so that it can check for a guard', async () => {
  const { store, backend } = documents
  const hasNewToken: boolean[] = []
  const update = backend.update.bind(backend)
  backend.update = (name, apply) =>
    update(name, (snapshot) => {
      const result = apply(snapshot)
      hasNewToken.push(result.newToken !== undefined)
      return result
    })
  await subscribe('b')
  await store.acquire(claim('a.1'))
  await store.acquire(claim('b.1'))
  await store.release('k', 'a.1')
  expect(hasNewToken).toEqual([true, false, true])
})

test('rejects a canceled claim for 30 seconds, also if the clock is set back', async () => {
  await documents.store.release('k', 'a.1', { withdraw: true })
  documents.backend.aheadMs = -3_600_000
  expect((await documents.store.acquire(claim('a.1'))).status).toBe('withdrawn')
  await documents.clock.advance(30_000)
  expect((await documents.store.acquire(claim('a.1'))).status).toBe('granted')
})

test('only a renewal ends the delay before the retry of an update', async () => {
  const { expedite } = Object.assign(documents.backend, { expedite: vi.fn() })
  await documents.store.acquire(claim('a.1'))
  expect(expedite).not.toHaveBeenCalled()
  await documents.store.renew('k', 'a.1', 60_000)
  expect(expedite.mock.calls).toEqual([['k']])
})

test.each([
  [0, 0],
  [1_000, 1],
])('a release with a result for %i ms flushes it to disk %i times', async (keepMs, count) => {
  const { persist } = Object.assign(documents.backend, { persist: vi.fn(async () => {}) })
  await documents.store.acquire(claim('a.1'))
  await documents.store.release('k', 'a.1', { outcome: { text: 'the result', keepMs } })
  expect(persist).toHaveBeenCalledTimes(count)
})

test('an update removes an expired result from the document', async () => {
  const getText = () => JSON.stringify(documents.backend.documents.get('k'))
  await documents.store.acquire(claim('a.1'))
  await documents.store.release('k', 'a.1', { outcome: { text: 'the result', keepMs: 60_000 } })
  expect(getText()).toContain('the result')
  await documents.clock.advance(60_000)
  await documents.store.acquire(claim('a.2'))
  expect(getText()).not.toContain('the result')
})

test.each([true, false])('tells the backend whether a session is idle: %s', async (isIdle) => {
  const listen = vi.spyOn(documents.backend, 'listen')
  await documents.store.listen('a', { ...createSpyListener(), isIdle: () => isIdle })
  expect(listen.mock.lastCall?.[1].isIdle?.()).toBe(isIdle)
})

test('subtracts the wait for the database from the time for which a result is cached', async () => {
  const { store, clock } = documents
  await subscribe('a')
  await store.acquire(claim('a.1'))
  const { update } = MemoryBackend.prototype
  using _ = vi.spyOn(MemoryBackend.prototype, 'update').mockImplementationOnce(async function (this: MemoryBackend, ...args) {
    await clock.advance(4_000)
    return update.apply(this, args)
  })
  await store.release('k', 'a.1', { outcome: { text: 'done', keepMs: 9_000 } })
  expect(await store.getResultTtlMs('k')).toBe(5_040)
})
