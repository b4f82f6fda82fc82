import { expect, test, vi } from 'vitest'
import { type ConnectAttempt, withConnectTimeout } from '../../../../../src/store/postgres/drivers/connect-timeout.js'
import type { DriverConnectionEvents } from '../../../../../src/store/postgres/drivers/driver-connection.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

function connect(timeoutMs: number) {
  const attempts: { events: DriverConnectionEvents; signal: AbortSignal; succeed(): void; fail(error: Error): void }[] = []
  const attempt: ConnectAttempt = (events, signal) =>
    new Promise((resolve, fail) =>
      attempts.push({ events, signal, fail, succeed: () => resolve({ isDirect: true, query: async () => [] }) }),
    )
  const [clock, controller, onClosed] = [new FakeClock(), new AbortController(), vi.fn()]
  const connecting = withConnectTimeout(attempt, () => timeoutMs, clock)({ onClosed, onNotification: () => {} }, controller.signal)
  connecting.catch(() => {})
  return { attempts, clock, controller, onClosed, connecting, getAborted: () => attempts.map(({ signal }) => signal.aborted) }
}

test('gives the first attempt the whole timeout, and restarts the second', async () => {
  const { attempts, clock, connecting, getAborted } = connect(30_000)
  await clock.advance(14_000)
  expect(getAborted()).toEqual([false, true, false])
  attempts[0]?.succeed()
  const connection = await connecting
  await clock.advance(60_000)
  expect(getAborted()).toEqual([false, true, true])
  connection.close()
  expect(getAborted()).toEqual([true, true, true])
})

test('uses the second attempt if the first gets no response, and reports only its loss', async () => {
  const { attempts, clock, connecting, onClosed, getAborted } = connect(30_000)
  await clock.advance(5_000)
  attempts[1]?.succeed()
  await connecting
  expect(getAborted()).toEqual([true, false])
  for (const [i, { events }] of attempts.entries()) events.onClosed(new Error(`attempt ${i}`))
  expect(onClosed.mock.calls).toEqual([[new Error('attempt 1')]])
})

test.each([
  [100, 5],
  [7_000, 7],
])('with a timeout of %d ms, gives up after %d s', async (timeoutMs, seconds) => {
  const { clock, connecting, getAborted } = connect(timeoutMs)
  await clock.advance(seconds * 1_000 - 1)
  expect(getAborted()).not.toContain(true)
  await clock.advance(1)
  await expect(connecting).rejects.toThrow(`no response for ${seconds} s`)
  expect(getAborted()).not.toContain(false)
})

test('keeps waiting after an error of the second attempt, and reports it at the timeout', async () => {
  const { attempts, clock, connecting, getAborted } = connect(7_000)
  await clock.advance(5_000)
  attempts[1]?.fail(new Error('too many clients'))
  await vi.waitFor(() => expect(getAborted()).toEqual([false, true]))
  await clock.advance(2_000)
  await expect(connecting).rejects.toThrow('too many clients')
})

test('ends all attempts when the signal is aborted', async () => {
  const { clock, controller, connecting, getAborted } = connect(30_000)
  await clock.advance(5_000)
  controller.abort(new Error('closed'))
  await expect(connecting).rejects.toThrow('closed')
  await clock.advance(60_000)
  expect(getAborted()).toEqual([true, true])
})
