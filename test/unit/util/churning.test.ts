import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { ChurningMap, ChurningSet } from '../../../src/util/churning.js'
import { runs } from '../../support/util/fuzz.js'

describe('a churning map', () => {
  test('does what a Map does', () => {
    const map = new ChurningMap<string, number>()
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

  test('keeps what is in it, in its order, while thousands come and go', () => {
    const map = new ChurningMap<number, number>()
    const expected = new Map<number, number>()
    for (let i = 0; i < 20_000; i++) {
      map.set(i, -i)
      expected.set(i, -i)
      // A hundred stay at any time, and some stay for good.
      if (i < 100 || i % 1_000 === 0) continue
      map.delete(i - 50)
      expected.delete(i - 50)
    }
    expect(map.size).toBe(expected.size)
    expect(map.keys()).toEqual([...expected.keys()])
    expect(map.values()).toEqual([...expected.values()])
  })

  test('is replaced now and then, but not for each few removals while it is large', () => {
    const map = new ChurningMap<number, number>()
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

  test('does the same as a Map, whatever comes and goes', () => {
    const steps = fc.array(fc.record({ isSet: fc.boolean(), key: fc.nat(3), value: fc.nat() }))
    const property = fc.property(steps, (all) => {
      const [map, expected] = [new ChurningMap<number, number>(), new Map<number, number>()]
      for (const { isSet, key, value } of all) {
        for (const one of [map, expected]) isSet ? one.set(key, value) : one.delete(key)
        expect([map.size, map.keys(), map.values()]).toEqual([expected.size, [...expected.keys()], [...expected.values()]])
        for (const any of [0, 1, 2, 3]) expect([map.has(any), map.get(any)]).toEqual([expected.has(any), expected.get(any)])
      }
    })
    fc.assert(property, runs(100))
  })

  test('lists what is in it at that moment', () => {
    const map = new ChurningMap<string, number>()
    map.set('a', 1)
    for (const key of map.keys()) map.delete(key)
    expect([map.size, map.keys()]).toEqual([0, []])
  })
})

test('a churning set', () => {
  const set = new ChurningSet<string>()
  set.add('a')
  set.add('b')
  set.add('a')
  expect([set.size, set.values()]).toEqual([2, ['a', 'b']])
  const before = set.values()
  set.delete('a')
  expect([set.values(), before]).toEqual([['b'], ['a', 'b']])
})
