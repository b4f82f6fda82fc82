import { expect, test } from 'vitest'
import { KeyedBatcher } from '../../../../../src/store/engine/optimistic/keyed-batcher.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

function setUp() {
  const batches: { keys: string[]; keepOnly(keys: readonly string[]): void; finish(): void }[] = []
  const batcher = new KeyedBatcher<{ key: string }>(
    (batch, keepOnly) => new Promise((finish) => batches.push({ keys: batch.map(({ key }) => key), keepOnly, finish })),
  )
  const add = async (...keys: string[]) => {
    for (const key of keys) batcher.add({ key })
    await flushPromises()
  }
  return { batches, add, getKeys: () => batches.map(({ keys }) => keys.join()) }
}

test('splits a burst into two batches that are in flight together', async () => {
  const { batches, add } = setUp()
  await add(...Array.from({ length: 300 }, (_, i) => `${i}`))
  expect(batches.map(({ keys }) => keys.length)).toEqual([128, 128])
})

test('a batch that pauses delays only its unfinished keys', async () => {
  const { batches, add, getKeys } = setUp()
  await add('stuck', 'done')
  await add('slow')
  await add('stuck', 'done', 'other')
  expect(getKeys()).toEqual(['stuck,done', 'slow'])

  batches[0]?.keepOnly(['stuck'])
  await flushPromises()
  expect(getKeys().slice(2)).toEqual(['done,other'])

  // `done` now belongs to another batch, so the end of the first one must not free it.
  await add('done')
  for (const batch of batches.slice(0, 2)) batch.finish()
  await flushPromises()
  expect(getKeys().slice(3)).toEqual(['stuck'])
})
