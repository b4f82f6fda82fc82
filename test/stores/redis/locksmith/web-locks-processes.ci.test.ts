import { expect, test } from 'vitest'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { useWorkers, type Worker } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** Programs written for `navigator.locks`, each in its own process. */

const redis = useRedis()
const spawnWorker = useWorkers()
const createTestLocksmith = useLocksmiths(redis)

/** By default no renewal is due during a test, so only a notification can report a stolen lock. */
const spawnPage = (ttlMs = 600_000) => spawnWorker('web-locks.mjs', { locksmith: { url: redis.url, ttlMs } })
const request = (page: Worker, id: string, options = {}) => page.send({ type: 'request', id, name: 'a', options })

test('grants the requests of a new process’s first tick in order, followed by later requests', async () => {
  const [first, second] = [spawnPage(), spawnPage()]
  const observer = createTestLocksmith()
  for (const id of ['1', '2', '3']) request(first, id, { ifAvailable: id === '1' })
  expect(await first.next('granted')).toMatchObject({ id: '1' })
  await waitForWaiters(observer, 'a', 2)
  request(second, '4', { mode: 'shared' })
  await waitForWaiters(observer, 'a', 3)
  request(first, '5', { mode: 'shared' })
  await waitForWaiters(observer, 'a', 4)
  for (const id of ['2', '3']) {
    first.send({ type: 'end', id: `${Number(id) - 1}` })
    expect(await first.next('granted')).toMatchObject({ id })
  }
  first.send({ type: 'end', id: '3' })
  expect(await second.next('granted')).toMatchObject({ id: '4', mode: 'shared' })
  expect(await first.next('granted')).toMatchObject({ id: '5', mode: 'shared' })
})

test('notifies a holder immediately when its lock is stolen, and grants a killed process’s lock to the next waiter', async () => {
  const [first, second, third] = [spawnPage(), spawnPage(), spawnPage(3_000)]
  request(first, 'victim')
  await first.next('granted')
  await until(async () => (await redis.command('PUBSUB', 'CHANNELS', '*inbox:*')).length === 1, {
    description: 'the holder has subscribed',
  })
  request(second, 'waits')
  await waitForWaiters(createTestLocksmith(), 'a')
  request(third, 'thief', { steal: true })
  await third.next('granted')
  expect(await first.next('settled')).toMatchObject({ id: 'victim', error: { name: 'AbortError' } })
  // The result of the victim's callback is discarded silently.
  first.send({ type: 'end', id: 'victim' })
  request(first, 'last')
  await waitForWaiters(createTestLocksmith(), 'a', 2)
  await third.kill()
  expect(await second.next('granted')).toMatchObject({ id: 'waits' })
  second.send({ type: 'end', id: 'waits' })
  expect(await first.next('granted')).toMatchObject({ id: 'last' })
  expect([first, second].flatMap(({ messages }) => messages.filter(({ type }) => type === 'unhandled'))).toEqual([])
})

test('holds a lock while its callback is pending, even if nothing references the callback', async () => {
  const worker = spawnWorker('never-settles.mjs', { locksmith: { url: redis.url } }, { execArgv: ['--expose-gc'] })
  expect(await worker.next('done', 30_000)).toMatchObject({ held: ['lead', 'request', 'using'] })
})
