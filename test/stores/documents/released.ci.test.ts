import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { DocumentStore } from '../../../src/store/engine/documents/document-store.js'
import type { LockStore } from '../../../src/store/store.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'
import { documentSuite } from '../../support/store/document-suite.js'
import { testCases } from '../../support/store/store-cases.js'

/**
 * The SQLite and PostgreSQL stores keep a serialized state per lock name that 3.5.3 writes too, so every operation must be able to
 * continue from state written by the other version. Here consecutive calls go to different versions.
 */

/** Returns a store that alternates its calls between the two stores. A method that the older one lacks goes to the newer one. */
function alternate(older: LockStore, newer: LockStore): LockStore {
  const stores = [older, newer]
  let calls = 0
  const listen: LockStore['listen'] = async (session, listener) => {
    const unsubscribers = await Promise.all(stores.map((store) => store.listen(session, listener)))
    return async () => void (await Promise.all(unsubscribers.map((unsubscribe) => unsubscribe())))
  }
  const close = async () => void (await Promise.all(stores.map((store) => store.close())))
  const get = (_: LockStore, member: string): unknown => {
    if (member === 'listen') return listen
    if (member === 'close') return close
    if (member === 'hasAnswered') return older.hasAnswered || newer.hasAnswered
    const value = Reflect.get(newer, member)
    if (typeof value !== 'function') return value
    if (!(member in older)) return value.bind(newer)
    return (...args: unknown[]) => {
      const store = stores[calls++ % 2] as LockStore
      return (Reflect.get(store, member) as (...args: unknown[]) => unknown).apply(store, args)
    }
  }
  return new Proxy(newer, { get } as ProxyHandler<LockStore>)
}

const module = join(dirname(unpackRelease(V3_5_3)), 'chunks/documents.js')
const { DocumentStore: Older } = createRequire(import.meta.url)(module) as { DocumentStore: typeof DocumentStore }

const cases = documentSuite((open, clock, times) => alternate(new Older(open, clock, times), new DocumentStore(open, clock, times)))
// This case checks an error's class, and each version has its own error classes.
const isExcluded = (name: string) => name.startsWith('claims: rejects a claim and a renewal whose minReplicas cannot be met')
testCases(
  'in-memory backend',
  cases.filter(({ name }) => !isExcluded(name)),
)
