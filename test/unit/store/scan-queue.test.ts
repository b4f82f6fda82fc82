import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { ScanQueue } from '../../../src/store/scan-queue.js'
import { StoreFailure } from '../../../src/store/store.js'

function createQueue(maxConcurrency: number) {
  const queue = new ScanQueue<string>(maxConcurrency)
  const reads: { key: string; resolve(page: string): void; reject(error: unknown): void }[] = []
  return { reads, scan: (key: string) => queue.run(key, () => new Promise((resolve, reject) => reads.push({ key, resolve, reject }))) }
}

test('reads a limited number of pages at once, in order', async () => {
  const { reads, scan } = createQueue(2)
  for (const key of 'abcd') void scan(key)
  await nextTurn()
  expect(reads).toHaveLength(2)
  reads[1]?.resolve('')
  await nextTurn()
  expect(reads.map(({ key }) => key)).toEqual(['a', 'b', 'c'])
})

test('shares a scan that waits, but not one that has started', async () => {
  const { reads, scan } = createQueue(1)
  const pages = [scan('a'), scan('a')]
  await nextTurn()
  pages.push(scan('a'), scan('a'))
  reads[0]?.resolve('old')
  await nextTurn()
  reads[1]?.resolve('new')
  expect(await Promise.all(pages)).toEqual(['old', 'old', 'new', 'new'])
})

test('a refusal fails one scan, and an outage also those that wait', async () => {
  const { reads, scan } = createQueue(1)
  const kinds = [...'abc'].map((key) => scan(key).catch(({ kind }) => kind))
  for (const kind of ['refused', 'unreachable'] as const) {
    await nextTurn()
    reads.at(-1)?.reject(new StoreFailure(kind, 'failed'))
  }
  expect(await Promise.all(kinds)).toEqual(['refused', 'unreachable', 'unreachable'])
  void scan('d')
  await nextTurn()
  expect(reads.map(({ key }) => key)).toEqual(['a', 'b', 'd'])
})
