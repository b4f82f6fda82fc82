import { AssertionError } from 'node:assert'
import { expect, test } from 'vitest'
import { DocumentStore } from '../../src/store/documents/document-store.js'
import { documentSuite } from '../support/store/document-suite.js'
import { testCases } from '../support/store/store-cases.js'
import { BROKEN_LIVES } from './broken-lives.js'
import { FaithfulStore, type StoreClass } from './faithful-store.js'

// The rules on texts, by a clock that is moved by hand; and faults that only a store can have that knows when a process has ended.

const suiteOf = (StoreUnderTest: StoreClass) =>
  documentSuite((open, clock, times) => new StoreUnderTest(new DocumentStore(open, clock, times), clock))

testCases('texts in memory', suiteOf(FaithfulStore))

test.each(BROKEN_LIVES.map(([store, noticedBy]) => [store.name, noticedBy, store] as const))('%s: %s', async (_, noticedBy, store) => {
  const [one, ...others] = suiteOf(store).filter(({ name }) => name.startsWith(noticedBy))
  expect(others).toEqual([])
  await expect(one?.run()).rejects.toThrow(AssertionError)
})
