import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { describe } from 'vitest'
import { DocumentStore } from '../../../src/store/documents/document-store.js'
import type { LockStore } from '../../../src/store/store.js'
import { moduleOf, ON_ALL_STORES } from '../../support/released.js'
import { documentSuite } from '../../support/store/document-suite.js'
import { testCases } from '../../support/store/store-cases.js'

/**
 * What is kept of a name in a file and in PostgreSQL is a text that all versions write: whatever one of them is asked for, it goes on from what another has
 * written. Here each call goes to another version than the one before.
 */

/** One store, whose calls are answered by these in turn. */
function inTurn(older: LockStore, newer: LockStore): LockStore {
  const stores = [older, newer]
  let calls = 0
  const listen: LockStore['listen'] = async (session, listener) => {
    const ends = await Promise.all(stores.map((store) => store.listen(session, listener)))
    return async () => void (await Promise.all(ends.map((end) => end())))
  }
  const close = async () => void (await Promise.all(stores.map((store) => store.close())))
  const get = (_: LockStore, member: string): unknown => {
    if (member === 'listen') return listen
    if (member === 'close') return close
    if (member === 'hasAnswered') return older.hasAnswered || newer.hasAnswered
    const value = Reflect.get(newer, member)
    if (typeof value !== 'function') return value
    return (...args: unknown[]) => {
      const store = stores[calls++ % 2] as LockStore
      return (Reflect.get(store, member) as (...args: unknown[]) => unknown).apply(store, args)
    }
  }
  return new Proxy(newer, { get } as ProxyHandler<LockStore>)
}

describe.each(ON_ALL_STORES)('$commit and this version in turn', (release) => {
  const module = join(dirname(moduleOf(release)), 'store/documents/document-store.js')
  const { DocumentStore: Older } = createRequire(import.meta.url)(module) as { DocumentStore: typeof DocumentStore }

  const cases = documentSuite((open, clock, times) => inTurn(new Older(open, clock, times), new DocumentStore(open, clock, times)))
  // It asks for the class of an error, of which each version has its own.
  const isLeftOut = (name: string) => name.startsWith('claims: more replicas than there are')
  testCases(
    'texts in memory',
    cases.filter(({ name }) => !isLeftOut(name)),
  )
})
