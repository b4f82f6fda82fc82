import { beforeEach, describe, expect, test } from 'vitest'
import type { Listener } from '../../../src/store/documents/engine.js'
import type { ClaimRequest } from '../../../src/store/store.js'
import { type Documents, openDocuments, TIMES } from '../../support/store/documents.js'
import { MemoryEngine } from '../../support/store/memory-engine.js'
import { makeListener } from '../../support/store/session-listener.js'

/** What the conformance suite can't say, because it sees a store from one process: who notices that a holder's process has ended, and who is told. */

const USUAL = { name: 'k', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 60_000, priority: 0, ticket: 0, queue: true, info: '' } as const
const claim = (id: string, more: Partial<ClaimRequest> = {}): ClaimRequest => ({ ...USUAL, id, ...more })

/** Each message overtakes those before it, as those of different processes may. */
class LateEngine extends MemoryEngine {
  static readonly FIRST_MS = 50
  private lateMs = LateEngine.FIRST_MS

  override listen(session: string, listener: Listener): Promise<() => Promise<void>> {
    const heard = (text: string) => void documents.clock.after(this.lateMs--, () => listener.heard(text))
    return super.listen(session, { ...listener, heard })
  }
}

let documents: Documents
beforeEach(() => {
  documents = openDocuments()
})

async function join(session: string) {
  const listener = makeListener()
  return { ...listener, end: await documents.store.listen(session, listener) }
}

test('it has answered after its first reply, and not before', async () => {
  expect(documents.store.hasAnswered).toBe(false)
  await documents.store.acquire(claim('a.1'))
  expect(documents.store.hasAnswered).toBe(true)
})

test('a claim that does not wait gets a lock whose holder has ended unnoticed', async () => {
  const [holder] = [await join('a'), await join('b')]
  await documents.store.acquire(claim('a.1'))
  expect((await documents.store.acquire(claim('b.1', { queue: false }))).status).toBe('busy')
  documents.engine.haveEnded = async () => {
    await holder.end()
    return true
  }
  expect((await documents.store.acquire(claim('b.2', { queue: false }))).status).toBe('granted')
})

describe('when another process was the first to notice that a holder has ended', () => {
  test('who waits here asks again', async () => {
    const [, waiter] = [await join('a'), await join('b')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await documents.tell(['c'], false)
    expect(waiter.changed).not.toHaveBeenCalled()
    await documents.tell(['a'], false)
    expect(waiter.changed.mock.calls).toEqual([['b.1']])
  })

  test('so does who waited before that one held the lock', async () => {
    const [, waiter, next] = [await join('a'), await join('b'), await join('c')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await documents.store.acquire(claim('c.1', { priority: 1 }))
    await documents.store.release('k', 'a.1')
    await documents.clock.advance(0)
    expect(next.granted).toHaveBeenCalledOnce()
    await documents.tell(['c'], false)
    expect(waiter.changed.mock.calls).toEqual([['b.1']])
  })

  test('so does who became the next only because the one before it gave up', async () => {
    const [, , , waiter] = [await join('a'), await join('b'), await join('c'), await join('d')]
    for (const id of ['a.1', 'b.1', 'c.1', 'd.1']) await documents.store.acquire(claim(id))
    await documents.store.release('k', 'a.1')
    await documents.store.release('k', 'c.1', { withdraw: true })
    await documents.clock.advance(0)
    await documents.tell(['b'], false)
    expect(waiter.changed.mock.calls).toEqual([['d.1']])
  })

  test('so does who has heard of an earlier holder last', async () => {
    documents = openDocuments(LateEngine)
    const [, , , waiter] = [await join('a'), await join('b'), await join('c'), await join('d')]
    for (const id of ['a.1', 'b.1', 'd.1']) await documents.store.acquire(claim(id))
    await documents.store.release('k', 'a.1')
    await documents.store.acquire(claim('c.1', { priority: 1 }))
    await documents.store.release('k', 'b.1')
    await documents.clock.advance(LateEngine.FIRST_MS)
    await documents.tell(['c'], false)
    expect(waiter.changed.mock.calls).toEqual([['d.1']])
  })

  test('a session that has ended here hears nothing', async () => {
    const [, waiter] = [await join('a'), await join('b')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await waiter.end()
    await documents.tell(['a'], false)
    expect(waiter.changed).not.toHaveBeenCalled()
  })
})

describe('a waiter that does not ask again for long', () => {
  async function waitLong() {
    const [, waiter] = [await join('a'), await join('b')]
    await documents.store.acquire(claim('a.1'))
    await documents.store.acquire(claim('b.1'))
    await documents.clock.advance(10 * TIMES.waiterLifeMs)
    await documents.store.release('k', 'a.1')
    await documents.clock.advance(0)
    return waiter.granted
  }

  test('keeps its place while its process lives', async () => {
    expect(await waitLong()).toHaveBeenCalledOnce()
  })

  test('loses it where nobody sees whether its process lives', async () => {
    documents = openDocuments(
      class extends MemoryEngine {
        override readonly knowsDeath = false
      },
    )
    expect(await waitLong()).not.toHaveBeenCalled()
  })
})
