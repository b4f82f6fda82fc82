import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { describe } from 'vitest'
import { DocumentStore } from '../../../src/store/engine/documents/document-store.js'
import type { LockStore } from '../../../src/store/store.js'
import { limitInCi, ON_ALL_STORES, THIRD_RELEASE, unpackRelease, WITH_SPLIT_DOCUMENTS } from '../../support/released.js'
import { documentSuite } from '../../support/store/document-suite.js'
import { addReleasedMembers, openReleasedStore, type ReleasedDocumentStoreClass } from '../../support/store/released-document-store.js'
import { testCases } from '../../support/store/store-cases.js'

/**
 * The SQLite and PostgreSQL stores keep a serialized state per lock name that all versions write, so every operation must be able to
 * continue from state written by another version. Here consecutive calls go to different versions.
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

describe.each(limitInCi(ON_ALL_STORES, 2))('$commit alternating with the current version', (release) => {
  const module = join(
    dirname(unpackRelease(release)),
    release === THIRD_RELEASE ? 'store/documents/document-store.js' : 'chunks/documents.js',
  )
  const { DocumentStore: Older } = createRequire(import.meta.url)(module) as { DocumentStore: ReleasedDocumentStoreClass }
  const adapt: typeof addReleasedMembers = WITH_SPLIT_DOCUMENTS.includes(release) ? (backend) => backend : addReleasedMembers

  const cases = documentSuite((open, clock, times) =>
    alternate(
      release === THIRD_RELEASE
        ? openReleasedStore(Older, open, clock, times)
        : new (Older as unknown as typeof DocumentStore)((onExit) => adapt(open(onExit)), clock, times),
      new DocumentStore(open, clock, times),
    ),
  )
  // This case checks an error's class, and each version has its own error classes.
  const isExcluded = (name: string) => name.startsWith('claims: rejects a claim and a renewal whose minReplicas cannot be met')
  testCases(
    'in-memory backend',
    cases.filter(({ name }) => !isExcluded(name)),
  )
})
