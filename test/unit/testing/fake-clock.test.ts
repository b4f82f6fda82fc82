import { expect, test } from 'vitest'
import { FakeClock } from '../../../src/testing/fake-clock.js'

test('fires each timer at its due time, and timers with equal times in creation order', async () => {
  const clock = new FakeClock(0)
  const fired: [string, number][] = []
  const set = (name: string, ms: number) => clock.after(ms, () => fired.push([name, clock.now()]))
  set('late', 30)
  set('early', 10)
  set('equal', 30)
  set('never', 31)
  await clock.advance(30)
  expect(fired).toEqual([
    ['early', 10],
    ['late', 30],
    ['equal', 30],
  ])
  expect([clock.now(), clock.pending]).toEqual([30, 1])
})

test('runs the microtasks and new timers of a callback before later timers', async () => {
  const clock = new FakeClock(0)
  const log: string[] = []
  clock.after(10, () => {
    void Promise.resolve()
      .then(() => Promise.resolve())
      .then(() => log.push(`promise at ${clock.now()}`))
    clock.after(5, () => log.push(`timer at ${clock.now()}`))
  })
  clock.after(20, () => log.push(`last at ${clock.now()}`))
  await clock.advance(20)
  expect(log).toEqual(['promise at 10', 'timer at 15', 'last at 20'])
})

test('does not fire a canceled timer, and cancel() is idempotent', async () => {
  const clock = new FakeClock(0)
  let fired = 0
  const timer = clock.after(5, () => (fired += 1))
  timer.cancel()
  timer.cancel()
  await clock.advance(10)
  const other = clock.after(-1, () => (fired += 1))
  expect(fired).toBe(0)
  await clock.advance(0)
  other.cancel()
  expect([fired, clock.pending]).toEqual([1, 0])
})
