import { afterEach, expect, test, vi } from 'vitest'
import { atExit } from '../../../../src/util/process/at-exit.js'

/** `process` belongs to the test runner, so the test calls the exit listeners directly instead of emitting the event. */

const before = process.listeners('exit')
const added = () => process.listeners('exit').filter((listener) => !before.includes(listener))
const first = vi.fn()
const second = vi.fn()

afterEach(() => {
  for (const task of [first, second]) atExit(task, false)
  for (const listener of added()) process.off('exit', listener)
})

test('runs each registered task once from a single listener, and skips unregistered tasks', () => {
  for (let i = 0; i < 3; i++) {
    atExit(first, true)
    atExit(first, true)
    atExit(second, true)
    atExit(second, false)
    if (i < 2) atExit(first, false)
  }
  expect(added()).toHaveLength(1)
  for (const listener of added()) listener.call(process, 0)
  expect(first).toHaveBeenCalledOnce()
  expect(second).not.toHaveBeenCalled()
})
