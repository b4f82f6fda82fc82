import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { PriorityQueue, type PriorityQueueEntry } from '../../../../src/util/collections/priority-queue.js'

class Entry implements PriorityQueueEntry<Entry> {
  prev: Entry | undefined
  next: Entry | undefined

  constructor(
    readonly id: number,
    readonly priority = 0,
  ) {}
}

const getIds = (queue: PriorityQueue<Entry>) => Array.from(queue, ({ id }) => id)

/** Creates a queue of entries with the given priorities. The id of each entry is its argument index. */
function createQueue(...priorities: number[]) {
  const queue = new PriorityQueue<Entry>()
  const entries = priorities.map((priority, id) => new Entry(id, priority))
  for (const entry of entries) queue.add(entry)
  return { queue, entries }
}

test('an empty queue has no entries', () => {
  const { queue } = createQueue()
  expect([queue.size, queue.first, getIds(queue)]).toEqual([0, undefined, []])
})

test('orders entries of equal priority first in, first out', () => {
  expect(getIds(createQueue(0, 0, 0).queue)).toEqual([0, 1, 2])
})

test('orders higher priorities first, regardless of insertion order', () => {
  const { queue, entries } = createQueue(0, 5, -5, 5, 0, 7)
  expect(getIds(queue)).toEqual([5, 1, 3, 0, 4, 2])
  expect(queue.first).toBe(entries[5])
})

describe('remove()', () => {
  test.each([
    ['the first entry', 0, [1, 2]],
    ['an entry in the middle', 1, [0, 2]],
    ['the last entry', 2, [0, 1]],
  ])('removes %s', (_, index, remaining) => {
    const { queue, entries } = createQueue(0, 0, 0)
    queue.remove(entries[index] as Entry)
    expect([queue.size, getIds(queue), queue.first?.id]).toEqual([2, remaining, remaining[0]])
  })

  test('unlinks the entry, which can be added again at the end', () => {
    const { queue, entries } = createQueue(0, 0, 0)
    const [first] = entries as [Entry]
    queue.remove(first)
    expect([first.prev, first.next]).toEqual([undefined, undefined])
    queue.add(first)
    expect(getIds(queue)).toEqual([1, 2, 0])
  })

  test('of the last entry does not affect a later add()', () => {
    const { queue, entries } = createQueue(0, 0)
    queue.remove(entries[1] as Entry)
    queue.add(new Entry(2))
    expect(getIds(queue)).toEqual([0, 2])
  })

  test('does not affect entries of another priority', () => {
    const { queue, entries } = createQueue(5, 0)
    queue.remove(entries[1] as Entry)
    expect(getIds(queue)).toEqual([0])
  })

  test('drops a priority level when it becomes empty', () => {
    const { queue, entries } = createQueue(1, 2, 3)
    for (const entry of entries) queue.remove(entry)
    expect((queue as unknown as { buckets: unknown[] }).buckets).toEqual([])
  })
})

test('links only entries of the same priority', () => {
  const [a, b, c, d] = createQueue(0, 1, 0, 1).entries as [Entry, Entry, Entry, Entry]
  expect([a.prev, a.next, c.prev, c.next]).toEqual([undefined, c, a, undefined])
  expect([b.prev, b.next, d.prev, d.next]).toEqual([undefined, d, b, undefined])
})

test('matches a sorted array for any sequence of operations', () => {
  // A step either adds an entry with a priority, or removes the entry at a relative position.
  const step = fc.oneof(
    fc.record({ addPriority: fc.integer({ min: -2, max: 2 }) }),
    fc.record({ removeAt: fc.double({ min: 0, max: 0.999, noNaN: true }) }),
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const queue = new PriorityQueue<Entry>()
      let model: Entry[] = []
      let count = 0
      for (const operation of steps) {
        if ('addPriority' in operation) {
          const entry = new Entry(count++, operation.addPriority)
          queue.add(entry)
          model = [...model, entry].sort((a, b) => b.priority - a.priority || a.id - b.id)
        } else if (model.length > 0) {
          const [entry] = model.splice(Math.floor(operation.removeAt * model.length), 1) as [Entry]
          queue.remove(entry)
        }
        expect([...queue]).toEqual(model)
        expect([queue.size, queue.first]).toEqual([model.length, model[0]])
        for (const [index, entry] of model.entries()) {
          const [before, behind] = [model[index - 1], model[index + 1]]
          expect(entry.prev).toBe(before?.priority === entry.priority ? before : undefined)
          expect(entry.next).toBe(behind?.priority === entry.priority ? behind : undefined)
        }
      }
    }),
  )
})

test('add() and remove() do not scan a long queue', () => {
  let priorityReads = 0
  class CountingEntry implements PriorityQueueEntry<CountingEntry> {
    prev: CountingEntry | undefined
    next: CountingEntry | undefined

    get priority(): number {
      priorityReads += 1
      return 0
    }
  }
  const queue = new PriorityQueue<CountingEntry>()
  const entries = Array.from({ length: 10_000 }, () => new CountingEntry())
  for (const entry of entries) queue.add(entry)
  for (const entry of entries) queue.remove(entry)
  expect(queue.size).toBe(0)
  expect(priorityReads).toBeGreaterThan(0)
  expect(priorityReads).toBeLessThan(10 * entries.length)
})
