import { beforeEach, expect, test } from 'vitest'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { KeepAlive, LINGER_MS, withProcessAlive } from '../../../../src/util/process/keep-alive.js'

let clock: FakeClock
let changes: boolean[]
let keepAlive: KeepAlive

beforeEach(() => {
  clock = new FakeClock()
  changes = []
  keepAlive = new KeepAlive(clock, (active) => changes.push(active))
})

test('keeps the process alive from the first activity until LINGER_MS after the last', async () => {
  keepAlive.set(false)
  expect(changes).toEqual([])
  keepAlive.set(true)
  expect(changes).toEqual([true])
  keepAlive.set(false)
  await clock.advance(LINGER_MS - 1)
  expect(changes).toEqual([true])
  await clock.advance(1)
  expect(changes).toEqual([true, false])
})

test('does not toggle between consecutive activities', async () => {
  for (let i = 0; i < 10; i++) {
    keepAlive.set(true)
    await clock.advance(LINGER_MS)
    keepAlive.set(false)
    await clock.advance(LINGER_MS / 2)
  }
  expect(changes).toEqual([true])
})

test('does not keep the process alive after close()', () => {
  keepAlive.set(true)
  keepAlive.close()
  keepAlive.set(true)
  expect(changes).toEqual([true, false])
  expect(clock.pending).toBe(0)
})

test.each([
  ['resolves', () => Promise.resolve('result')],
  ['rejects', () => Promise.reject('result')],
  ['throws', (): Promise<string> => expect.unreachable('result')],
])('withProcessAlive holds a referenced timer until the task %s', async (_, task) => {
  const countTimers = () => process.getActiveResourcesInfo().filter((type) => type === 'Timeout').length
  const before = countTimers()
  let during = 0
  const result = await withProcessAlive(() => {
    during = countTimers()
    return task()
  }).catch(String)
  expect(result).toContain('result')
  expect([during, countTimers()]).toEqual([before + 1, before])
})
