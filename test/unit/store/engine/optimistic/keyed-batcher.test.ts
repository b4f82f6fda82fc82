import { expect, test } from 'vitest'
import { KeyedBatcher } from '../../../../../src/store/engine/optimistic/keyed-batcher.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

function setUp() {
  const batches: { keys: string[]; end(): void }[] = []
  const batcher = new KeyedBatcher<{ key: string }>(
    (batch) => new Promise((end) => batches.push({ keys: batch.map(({ key }) => key), end })),
  )
  const add = async (...keys: string[]) => {
    for (const key of keys) batcher.add({ key })
    await flushPromises()
  }
  const end = async (index: number) => {
    batches[index]?.end()
    await flushPromises()
  }
  return { batcher, batches, add, end, getKeys: () => batches.map(({ keys }) => keys.join()) }
}

test('splits a burst into two batches that are in flight together', async () => {
  const { batches, add } = setUp()
  await add(...Array.from({ length: 300 }, (_, i) => `${i}`))
  expect(batches.map(({ keys }) => keys.length)).toEqual([128, 128])
})

test('an unfinished job delays only the next job of its key', async () => {
  const { batcher, add, end, getKeys } = setUp()
  await add('stuck', 'done')
  await add('stuck', 'done')
  batcher.finish('done')
  await end(0)
  expect(getKeys()).toEqual(['stuck,done', 'done'])

  batcher.finish('stuck')
  await flushPromises()
  expect(getKeys().slice(2)).toEqual(['stuck'])
})

test('a retry waits for its turn, and shares a batch with new jobs', async () => {
  const { batcher, add, end, getKeys } = setUp()
  await add('contended')
  await end(0)
  for (const key of ['a', 'b', 'renewal']) await add(key)
  batcher.retry({ key: 'contended' })
  await flushPromises()
  expect(getKeys()).toEqual(['contended', 'a', 'b'])

  await end(1)
  expect(getKeys().slice(3)).toEqual(['renewal,contended'])
})

test('has a backlog only while the jobs in progress exceed one batch', async () => {
  const { batcher, add } = setUp()
  await add(...Array.from({ length: 129 }, (_, i) => `${i}`))
  expect(batcher.hasBacklog).toBe(true)
  batcher.finish('0')
  expect(batcher.hasBacklog).toBe(false)
})
