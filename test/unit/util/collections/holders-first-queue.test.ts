import fc from 'fast-check'
import { expect, test } from 'vitest'
import { HoldersFirstQueue } from '../../../../src/util/collections/holders-first-queue.js'

/** An item is its key and a number. Upper case marks a holder's item. */
function createQueue(items: string): HoldersFirstQueue<string> {
  const queue = new HoldersFirstQueue<string>()
  for (const item of items.split(' ')) queue.add(item.charAt(0).toLowerCase(), item, item !== item.toLowerCase())
  return queue
}

const drain = (queue: HoldersFirstQueue<string>): string => queue.take(queue.size).join(' ')

test("a holder's item goes before those of waiters", () => {
  expect(drain(createQueue('a1 b1 C1'))).toBe('C1 a1 b1')
})

test("a holder's item takes the earlier items of its key along, but not the later ones", () => {
  expect(drain(createQueue('a1 b1 c1 C2 c3'))).toBe('c1 C2 a1 b1 c3')
})

test('waiters get every fourth turn', () => {
  expect(drain(createQueue('A1 B1 C1 D1 E1 F1 G1 x1 y1'))).toBe('A1 B1 C1 x1 D1 E1 F1 y1 G1')
})

test('the turns that holders had before a waiter arrived do not count toward its turn', () => {
  const queue = createQueue('A1 B1 C1 D1 E1 F1 G1')
  queue.take(3)
  queue.add('x', 'x1', false)
  expect(drain(queue)).toBe('D1 E1 F1 x1 G1')
})

test("a holder's item does not wait for the other holders again after each earlier item of its key", () => {
  expect(drain(createQueue('a1 a2 A3 a4 B1 C1 x1'))).toBe('a1 a2 A3 x1 B1 C1 a4')
})

test("a waiter's turn does not cost a key its place among the holders", () => {
  expect(drain(createQueue('a1 a2 a3 A4 B1 x1'))).toBe('a1 a2 a3 x1 A4 B1')
})

test.each([50, 500])('each key with %i items delays another holder by four of them, each time', (count) => {
  const busyItems = ['a', 'b', 'c'].map((key) => `${key} `.repeat(count) + key.toUpperCase())
  const queue = createQueue(`${busyItems.join(' ')} X`)
  expect(queue.take(13).join('')).toBe('aaaabbbbccccX')
  queue.add('y', 'Y', true)
  expect(queue.take(13).join('')).toBe('aaaabbbbccccY')
})

test('the keys of waiters take turns item by item', () => {
  expect(drain(createQueue('a1 a2 a3 b1 b2'))).toBe('a1 b1 a2 b2 a3')
})

test('a request for one key takes its items as one turn, and skips the keys that are not ready', () => {
  const queue = createQueue('x1 y1 A1 A2 A3 B1 C1 D1 E1')
  const takeOneKey = () => queue.takeOneKey(2, (key) => key !== 'b').join('+')
  expect(Array.from({ length: 8 }, takeOneKey)).toEqual(['A1+A2', 'C1', 'D1', 'x1', 'E1', 'A3', 'y1', ''])
  expect(drain(queue)).toBe('B1')
})

test('the items of a key can be removed out of turn', () => {
  const queue = createQueue('a1 b1 B2 b3 c1')
  expect(queue.removeKey('b')).toEqual(['b1', 'B2', 'b3'])
  expect([queue.has('a'), queue.has('b')]).toEqual([true, false])
  expect(drain(queue)).toBe('a1 c1')
})

test('no item is lost or repeated, and the items of each key keep their order', () => {
  const key = fc.constantFrom('a', 'b', 'c', 'd', 'e')
  const step = fc.record({ key, action: fc.constantFrom('waiter', 'waiter', 'holder', 'promote', 'shift', 'removeWhile') })
  const property = fc.property(fc.array(step, { maxLength: 80, size: 'max' }), (steps) => {
    const queue = new HoldersFirstQueue<number>()
    const queued = new Map<number, string>()
    const remove = (item: number | undefined) => {
      const firstOfKey = [...queued].find(([, key]) => key === queued.get(item as number))?.[0]
      expect(item).toBe(firstOfKey)
      queued.delete(item as number)
    }

    for (const [index, { key, action }] of steps.entries()) {
      if (action === 'promote') {
        queue.promote(key)
      } else if (action === 'shift') {
        const next = queue.peek()
        expect(next === undefined).toBe(queued.size === 0)
        expect(queue.shift()).toBe(next)
        remove(next)
      } else if (action === 'removeWhile') {
        for (const item of queue.removeWhile((item) => item < index / 2)) remove(item)
        expect([...queue].filter((item) => item < index / 2)).toEqual([])
      } else {
        queue.add(key, index, action === 'holder')
        queued.set(index, key)
      }
      expect(queue.size).toBe(queued.size)
    }

    for (const item of queue.take(Number.POSITIVE_INFINITY)) remove(item)
    expect(queued.size).toBe(0)
  })
  fc.assert(property, { seed: 131, numRuns: 300 })
})
