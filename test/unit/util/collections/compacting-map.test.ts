import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { CompactingMap, CompactingSet } from '../../../../src/util/collections/compacting-map.js'
import { fuzzParams } from '../../../support/util/fuzz.js'

describe('CompactingMap', () => {
  test('supports the basic Map operations', () => {
    const map = new CompactingMap<string, number>()
    map.set('a', 1)
    map.set('b', 2)
    map.set('a', 3)
    expect([map.size, map.get('a'), map.get('c'), map.has('b'), map.has('c')]).toEqual([2, 3, undefined, true, false])
    expect([map.keys(), map.values()]).toEqual([
      ['a', 'b'],
      [3, 2],
    ])
    map.delete('c')
    map.delete('a')
    expect([map.size, map.keys()]).toEqual([1, ['b']])
  })

  test('preserves entries and their order across thousands of insertions and deletions', () => {
    const map = new CompactingMap<number, number>()
    const expected = new Map<number, number>()
    for (let i = 0; i < 20_000; i++) {
      map.set(i, -i)
      expected.set(i, -i)
      // About a hundred entries are live at any time, and some are never deleted.
      if (i < 100 || i % 1_000 === 0) continue
      map.delete(i - 50)
      expected.delete(i - 50)
    }
    expect(map.size).toBe(expected.size)
    expect(map.keys()).toEqual([...expected.keys()])
    expect(map.values()).toEqual([...expected.values()])
  })

  test('replaces the inner Map after many deletions, and less often when it is large', () => {
    const map = new CompactingMap<number, number>()
    const inner = () => (map as unknown as { map: Map<number, number> }).map
    const churn = (times: number) => {
      for (let i = 0; i < times; i++) {
        map.set(-1, 0)
        map.delete(-1)
      }
    }
    map.set(-2, 0)
    const first = inner()
    churn(511)
    expect(inner()).toBe(first)
    churn(1)
    const second = inner()
    expect(second).not.toBe(first)
    for (let i = 0; i < 1_000; i++) map.set(i, i)
    churn(3_999)
    expect(inner()).toBe(second)
    churn(1)
    expect(inner()).not.toBe(second)
  })

  test('matches a Map for any sequence of operations', () => {
    const steps = fc.array(fc.record({ isSet: fc.boolean(), key: fc.nat(3), value: fc.nat() }))
    const property = fc.property(steps, (operations) => {
      const [map, expected] = [new CompactingMap<number, number>(), new Map<number, number>()]
      for (const { isSet, key, value } of operations) {
        for (const target of [map, expected]) isSet ? target.set(key, value) : target.delete(key)
        expect([map.size, map.keys(), map.values()]).toEqual([expected.size, [...expected.keys()], [...expected.values()]])
        for (const probeKey of [0, 1, 2, 3])
          expect([map.has(probeKey), map.get(probeKey)]).toEqual([expected.has(probeKey), expected.get(probeKey)])
      }
    })
    fc.assert(property, fuzzParams(100))
  })

  test('returns a snapshot of its keys', () => {
    const map = new CompactingMap<string, number>()
    map.set('a', 1)
    for (const key of map.keys()) map.delete(key)
    expect([map.size, map.keys()]).toEqual([0, []])
  })
})

test('CompactingSet deduplicates values and returns snapshots', () => {
  const set = new CompactingSet<string>()
  set.add('a')
  set.add('b')
  set.add('a')
  expect([set.size, set.values()]).toEqual([2, ['a', 'b']])
  const before = set.values()
  set.delete('a')
  expect([set.values(), before]).toEqual([['b'], ['a', 'b']])
})
