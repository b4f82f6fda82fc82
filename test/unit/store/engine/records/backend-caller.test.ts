import { expect, onTestFinished, test, vi } from 'vitest'
import type { BuiltInBackend } from '../../../../../src/store/engine/records/backend.js'
import { BackendCaller } from '../../../../../src/store/engine/records/backend-caller.js'
import { closedFailure, StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { sleep } from '../../../../../src/util/async/timeout.js'
import { KeepAlive } from '../../../../../src/util/process/keep-alive.js'
import { systemClock } from '../../../../../src/util/time/clock.js'

function setUp() {
  const clock = new FakeClock()
  vi.spyOn(systemClock, 'now').mockImplementation(() => clock.now())
  vi.spyOn(systemClock, 'after').mockImplementation((delayMs, fire) => clock.after(delayMs, fire))
  const backend = { disconnect: vi.fn(), isConnecting: false }
  const caller = new BackendCaller(backend as unknown as BuiltInBackend, () => {})
  onTestFinished(() => {
    caller.close()
    vi.restoreAllMocks()
  })
  const call = (replyMs: number) => caller.call(() => sleep(clock, replyMs).then(() => 'reply')).catch(({ message }) => message)
  return { clock, backend, caller, call }
}

test('calls do not time out while those ahead of them get replies', async () => {
  const { clock, backend, call } = setUp()
  const calls = [4_000, 8_000, 12_000].map(call)
  await clock.advance(12_000)
  expect(await Promise.all(calls)).toEqual(['reply', 'reply', 'reply'])
  expect(backend.disconnect).not.toHaveBeenCalled()
})

test('a call times out although later ones get replies on other connections', async () => {
  const { clock, backend, call } = setUp()
  for (const replyMs of [60_000, 2_000, 4_000]) void call(replyMs)
  await clock.advance(5_000)
  expect(backend.disconnect).toHaveBeenCalledOnce()
})

test.each([
  [true, 'reply'],
  [false, 'the database: no response for 5.0 s'],
])('the time to connect does not count (connecting: %s)', async (isConnecting, outcome) => {
  const { clock, backend, call } = setUp()
  backend.isConnecting = isConnecting
  const calling = call(7_000)
  await clock.advance(7_000)
  expect(await calling).toBe(outcome)
})

test('a refused retry does not hide that the first attempt may have been executed', async () => {
  const [lost, refusal] = [new StoreFailure('unreachable', 'connection lost'), new StoreFailure('refused', 'access denied')]
  const task = vi.fn().mockRejectedValueOnce(lost).mockRejectedValueOnce(refusal)
  await expect(setUp().caller.call(task)).rejects.toBe(lost)
  expect(task).toHaveBeenCalledTimes(2)
})

test('a call does not time out if its reply arrived while the event loop was blocked', async () => {
  const { clock, backend, call } = setUp()
  // The reply is read just after the timers that were due meanwhile.
  const calling = call(1_001)
  vi.spyOn(systemClock, 'now').mockImplementation(() => clock.now() + 6_000)
  await clock.advance(1_001)
  expect(await calling).toBe('reply')
  expect(backend.disconnect).not.toHaveBeenCalled()
})

test('close() rejects the pending calls, and later ones without a request', async () => {
  const { caller, call } = setUp()
  const [pending, task] = [call(60_000), vi.fn(async () => {})]
  caller.close()
  expect(await pending).toBe(closedFailure().message)
  await expect(caller.call(task)).rejects.toMatchObject({ message: closedFailure().message })
  expect(task).not.toHaveBeenCalled()
})

test('the end of a background call does not let the process exit while another call is awaited', async () => {
  const { caller, call } = setUp()
  const set = vi.spyOn(KeepAlive.prototype, 'set')
  void call(1_000)
  await caller.call(async () => {}, { isBackground: true })
  expect(set).toHaveBeenLastCalledWith(true)
})

test('each part of a large read gets its own timeout', async () => {
  const { clock, backend, caller } = setUp()
  const reading = caller.call(async (onProgress) => {
    for (let part = 0; part < 3; part++) await sleep(clock, 4_000).then(onProgress)
    await sleep(clock, 60_000)
  })
  reading.catch(() => {})
  await clock.advance(16_000)
  expect(backend.disconnect).not.toHaveBeenCalled()
  await clock.advance(2_000)
  expect(backend.disconnect).toHaveBeenCalledOnce()
})

test('a refused call is not retried', async () => {
  const refusal = new StoreFailure('refused', 'access denied')
  const task = vi.fn().mockRejectedValue(refusal)
  await expect(setUp().caller.call(task)).rejects.toBe(refusal)
  expect(task).toHaveBeenCalledOnce()
})

test('a call is not retried during a known outage', async () => {
  const { caller } = setUp()
  const lost = new StoreFailure('unreachable', 'connection lost')
  const task = vi.fn().mockRejectedValue(lost)
  await expect(caller.call(task)).rejects.toBe(lost)
  task.mockClear()
  await expect(caller.call(task)).rejects.toBe(lost)
  expect(task).toHaveBeenCalledOnce()
})
