import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { MAX_UPDATES, MIN_WAITER_UPDATES, UpdateScheduler } from '../../../../../src/store/engine/documents/update-scheduler.js'

function setUp() {
  const scheduler = new UpdateScheduler()
  const running = new Map<string, () => void>()
  const add = (name: string, isOfHolder: boolean) => {
    const update = { run: () => new Promise<void>((finish) => running.set(name, finish)), prev: undefined, next: undefined }
    scheduler.add(update, isOfHolder)
    return update
  }
  const addMany = (kind: 'holder' | 'waiter', count: number) =>
    Array.from({ length: count }, (_, index) => add(`${kind} ${index}`, kind === 'holder'))
  const finish = async (prefix: string) => {
    for (const [name, resolve] of [...running].filter(([name]) => name.startsWith(prefix))) {
      running.delete(name)
      resolve()
    }
    await setImmediate()
  }
  return { scheduler, running, add, addMany, finish }
}

test.each([1_000, 10_000])("a holder's update starts behind the same number of %i waiters", (count) => {
  const { running, add, addMany } = setUp()
  addMany('waiter', count)
  add('renewal', true)
  expect([...running.keys()].indexOf('renewal')).toBe(MAX_UPDATES)
})

test('waiters keep a share while holders fill the backend, and get all of it afterwards, in order', async () => {
  const { running, addMany, finish } = setUp()
  addMany('holder', 1_000)
  addMany('waiter', 1_000)
  expect(running.size).toBe(1_000 + MIN_WAITER_UPDATES)

  await finish('holder')
  expect([...running.keys()]).toEqual(Array.from({ length: MAX_UPDATES }, (_, index) => `waiter ${index}`))
})

test('a promoted update starts at once, and only once', async () => {
  const { scheduler, running, add, addMany, finish } = setUp()
  addMany('waiter', MAX_UPDATES)
  const update = add('promoted', false)
  scheduler.promote(update)
  expect(running.has('promoted')).toBe(true)

  await finish('')
  scheduler.promote(update)
  expect(running.size).toBe(0)
})

test('whenStarted() waits for the updates that are postponed, but not for later ones', async () => {
  const { scheduler, addMany, add, finish } = setUp()
  expect(scheduler.whenStarted()).toBeUndefined()
  addMany('waiter', MAX_UPDATES + 1)
  let hasStarted = false
  void scheduler.whenStarted()?.then(() => (hasStarted = true))
  for (let index = 0; index < 1_000; index += 1) add(`later ${index}`, false)

  await setImmediate()
  expect(hasStarted).toBe(false)
  await finish('waiter')
  expect(hasStarted).toBe(true)
})
