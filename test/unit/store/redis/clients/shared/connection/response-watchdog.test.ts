import { expect, test } from 'vitest'
import { ResponseWatchdog } from '../../../../../../../src/store/redis/clients/shared/connection/response-watchdog.js'
import { FakeClock } from '../../../../../../../src/testing/fake-clock.js'

function createFixture() {
  const clock = new FakeClock()
  const detections: (() => boolean)[] = []
  return { clock, detections, watchdog: new ResponseWatchdog(clock, (hasRecovered) => detections.push(hasRecovered)) }
}

test('detects an unresponsive connection within a second, and again after each new request', async () => {
  const { clock, detections, watchdog } = createFixture()
  watchdog.recordRequest(['EVALSHA'])
  watchdog.recordRequest(['EVALSHA'])
  await clock.advance(749)
  expect(detections).toHaveLength(0)
  await clock.advance(1)
  expect(detections.map((hasRecovered) => hasRecovered())).toEqual([false])
  await clock.advance(5_000)
  expect(detections).toHaveLength(1)
  expect(clock.pending).toBe(0)
  watchdog.recordRequest(['EVALSHA'])
  await clock.advance(750)
  expect(detections).toHaveLength(2)
  watchdog.recordReply()
  expect(detections.map((hasRecovered) => hasRecovered())).toEqual([true, true])
})

test('counts replies to other requests, and sets no timer while idle', async () => {
  const { clock, detections, watchdog } = createFixture()
  watchdog.recordRequest(['SLOW'])
  for (let i = 0; i < 10; i++) {
    await clock.advance(500)
    watchdog.recordRequest(['QUICK'])
    watchdog.recordReply()
  }
  watchdog.recordLoss()
  await clock.advance(250)
  expect(clock.pending).toBe(0)
  await clock.advance(10_000)
  watchdog.recordRequest(['EVALSHA'])
  await clock.advance(700)
  watchdog.recordReply()
  await clock.advance(10_000)
  expect(detections).toEqual([])
  expect(clock.pending).toBe(0)
})

test('extends the timeout by the time that WAIT may block', async () => {
  const { clock, detections, watchdog } = createFixture()
  for (const args of [['EVALSHA'], ['WAIT', '1', '1000'], ['EVALSHA'], ['WAIT', '1', '1000']]) watchdog.recordRequest(args)
  await clock.advance(2_700)
  expect(detections).toHaveLength(0)
  await clock.advance(300)
  expect(detections).toHaveLength(1)
})
