import { expect, test } from 'vitest'
import { Silence } from '../../../../../src/store/redis/clients/common/silence.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

function createFixture() {
  const clock = new FakeClock()
  const detections: (() => boolean)[] = []
  return { clock, detections, silence: new Silence(clock, (hasRecovered) => detections.push(hasRecovered)) }
}

test('detects an unresponsive connection within a second, and again after each new request', async () => {
  const { clock, detections, silence } = createFixture()
  silence.asked(['EVALSHA'])
  silence.asked(['EVALSHA'])
  await clock.advance(749)
  expect(detections).toHaveLength(0)
  await clock.advance(1)
  expect(detections.map((hasRecovered) => hasRecovered())).toEqual([false])
  await clock.advance(5_000)
  expect(detections).toHaveLength(1)
  expect(clock.pending).toBe(0)
  silence.asked(['EVALSHA'])
  await clock.advance(750)
  expect(detections).toHaveLength(2)
  silence.answered()
  expect(detections.map((hasRecovered) => hasRecovered())).toEqual([true, true])
})

test('counts replies to other requests, and sets no timer while idle', async () => {
  const { clock, detections, silence } = createFixture()
  silence.asked(['SLOW'])
  for (let i = 0; i < 10; i++) {
    await clock.advance(500)
    silence.asked(['QUICK'])
    silence.answered()
  }
  silence.lost()
  await clock.advance(250)
  expect(clock.pending).toBe(0)
  await clock.advance(10_000)
  silence.asked(['EVALSHA'])
  await clock.advance(700)
  silence.answered()
  await clock.advance(10_000)
  expect(detections).toEqual([])
  expect(clock.pending).toBe(0)
})

test('extends the timeout by the time that WAIT may block', async () => {
  const { clock, detections, silence } = createFixture()
  for (const args of [['EVALSHA'], ['WAIT', '1', '1000'], ['EVALSHA'], ['WAIT', '1', '1000']]) silence.asked(args)
  await clock.advance(2_700)
  expect(detections).toHaveLength(0)
  await clock.advance(300)
  expect(detections).toHaveLength(1)
})
