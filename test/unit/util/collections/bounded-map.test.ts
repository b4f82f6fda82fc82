import { expect, test } from 'vitest'
import { BoundedMap } from '../../../../src/util/collections/bounded-map.js'

test('evicts the oldest entry when the capacity is exceeded', () => {
  const map = new BoundedMap<string, number>(3)
  for (const [i, key] of ['a', 'b', 'c', 'd'].entries()) map.set(key, i)
  expect(['a', 'b', 'c', 'd'].map((key) => map.get(key))).toEqual([undefined, 1, 2, 3])
  expect(map.size).toBe(3)
})

test('delete() returns true only if the entry existed', () => {
  const map = new BoundedMap<string, number>(2)
  map.set('a', 1)
  expect([map.delete('a'), map.delete('a'), map.size]).toEqual([true, false, 0])
})

test('updating an entry neither evicts another entry nor changes the eviction order', () => {
  const map = new BoundedMap<string, number>(2)
  map.set('a', 1)
  map.set('b', 2)
  map.set('a', 3)
  expect([map.get('a'), map.get('b'), map.size]).toEqual([3, 2, 2])
  map.set('c', 4)
  expect([map.get('a'), map.get('b'), map.get('c')]).toEqual([undefined, 2, 4])
})
