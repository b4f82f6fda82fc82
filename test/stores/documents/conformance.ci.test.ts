import { AssertionError } from 'node:assert'
import { expect, test } from 'vitest'
import { DocumentStore } from '../../../src/store/engine/documents/document-store.js'
import { documentSuite } from '../../support/store/document-suite.js'
import { testCases } from '../../support/store/store-cases.js'
import { BROKEN_PROCESS_EXITS } from '../../testing/broken-process-exits.js'
import { DelegatingStore, type StoreClass } from '../../testing/delegating-store.js'

// Runs the suite on `DocumentStore` with a fake clock, and checks that it detects the faults specific to stores that detect process exit.

const createSuite = (StoreUnderTest: StoreClass) =>
  documentSuite((open, clock, times) => new StoreUnderTest(new DocumentStore(open, clock, times), clock))

testCases('DocumentStore with an in-memory backend', createSuite(DelegatingStore))

test.each(BROKEN_PROCESS_EXITS.map(([store, casePrefix]) => [store.name, casePrefix, store] as const))(
  '%s: %s',
  async (_, casePrefix, store) => {
    const [testCase, ...others] = createSuite(store).filter(({ name }) => name.startsWith(casePrefix))
    expect(others).toEqual([])
    await expect(testCase?.run()).rejects.toThrow(AssertionError)
  },
)
