import { expect, test } from 'vitest'
import { useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { useWorkers, type Worker } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** Programs written for `navigator.locks`, each in a process of its own. */

const redis = useRedis()
const spawnWorker = useWorkers()
const makeLocksmith = useLocksmiths(redis)

/** By default no renewal is due during a test, so only a message can report a stolen lock. */
const spawnPage = (ttlMs = 600_000) => spawnWorker('web-locks.mjs', { locksmith: { url: redis.url, ttlMs } })
const ask = (page: Worker, id: string, options = {}) => page.send({ type: 'request', id, name: 'a', options })

test('requests of one turn of a fresh process are granted in order, and later ones follow', async () => {
  const [one, other] = [spawnPage(), spawnPage()]
  const observer = makeLocksmith()
  for (const id of ['1', '2', '3']) ask(one, id, { ifAvailable: id === '1' })
  expect(await one.next('granted')).toMatchObject({ id: '1' })
  await waitersOf(observer, 'a', 2)
  ask(other, '4', { mode: 'shared' })
  await waitersOf(observer, 'a', 3)
  ask(one, '5', { mode: 'shared' })
  await waitersOf(observer, 'a', 4)
  for (const id of ['2', '3']) {
    one.send({ type: 'end', id: `${Number(id) - 1}` })
    expect(await one.next('granted')).toMatchObject({ id })
  }
  one.send({ type: 'end', id: '3' })
  expect(await other.next('granted')).toMatchObject({ id: '4', mode: 'shared' })
  expect(await one.next('granted')).toMatchObject({ id: '5', mode: 'shared' })
})

test('a process hears at once of a stolen lock; that of a killed one goes to the next', async () => {
  const [one, other, third] = [spawnPage(), spawnPage(), spawnPage(3_000)]
  ask(one, 'victim')
  await one.next('granted')
  await until(async () => (await redis.command('PUBSUB', 'CHANNELS')).length === 1, { what: 'the holder has subscribed' })
  ask(other, 'waits')
  await waitersOf(makeLocksmith(), 'a')
  ask(third, 'thief', { steal: true })
  await third.next('granted')
  expect(await one.next('settled')).toMatchObject({ id: 'victim', error: { name: 'AbortError' } })
  // What its callback comes to afterwards is lost without a word.
  one.send({ type: 'end', id: 'victim' })
  ask(one, 'last')
  await waitersOf(makeLocksmith(), 'a', 2)
  await third.kill()
  expect(await other.next('granted')).toMatchObject({ id: 'waits' })
  other.send({ type: 'end', id: 'waits' })
  expect(await one.next('granted')).toMatchObject({ id: 'last' })
  expect([one, other].flatMap(({ messages }) => messages.filter(({ type }) => type === 'unhandled'))).toEqual([])
})

test('a lock is held for as long as its callback runs, also if nothing refers to that any more', async () => {
  const worker = spawnWorker('endless.mjs', { locksmith: { url: redis.url } }, { execArgv: ['--expose-gc'] })
  expect(await worker.next('done', 30_000)).toMatchObject({ held: ['lead', 'request', 'using'] })
})
