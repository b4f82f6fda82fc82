import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { createRecordStore } from '../../../src/store/index.js'
import { storeConformance } from '../../../src/testing/index.js'
import { type Entry, MapBackend } from '../../released/programs/a99f9cb/database.mjs'
import { testRecordedData } from '../../support/recorded-data.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'

/** A released version and the current version share a custom backend that was written for 3.1.0. */

function open(createStore: typeof createRecordStore, backend: MapBackend) {
  const store = createStore(backend)
  onTestFinished(() => store.close())
  return { store }
}

describe('3.5.3 and the current version', () => {
  test('exclude each other, with increasing fencing tokens', async () => {
    const backend = new MapBackend()
    await using older = requireRelease(V3_5_3, '.').createLocksmith(open(requireRelease(V3_5_3, 'store').createRecordStore, backend))
    await using newer = createLocksmith(open(createRecordStore, backend))
    let lastToken = 0
    const hold = async ({ fencingToken }: { fencingToken: number }) => {
      expect(fencingToken).toBeGreaterThan(lastToken)
      lastToken = fencingToken
      await nextTurn()
      expect(lastToken).toBe(fencingToken)
    }
    for (let round = 0; round < 10; round++) await Promise.all([older, newer, older, newer].map((locksmith) => locksmith.using('k', hold)))
  })

  test('the conformance cases keep their names', () => {
    const getNames = (suite: typeof storeConformance) => suite({ open: () => expect.unreachable() }).map(({ name }) => name)
    expect(getNames(storeConformance)).toEqual(expect.arrayContaining(getNames(requireRelease(V3_5_3, 'testing').storeConformance)))
  })
})

testRecordedData<Entry[]>('custom', async () => {
  const backend = new MapBackend()
  return {
    getOptions: (createStore) => open(createStore, backend),
    loseWrites: async () => void (backend.write = () => nextTurn(0)),
    async dump() {
      const entries = [...backend.entries.values()]
      return entries.some(({ reservation }) => reservation) ? entries : undefined
    },
    async load(entries) {
      for (const entry of entries) backend.entries.set(entry.key, entry)
    },
  }
})
