import { expect, test } from 'vitest'
import { TransferLimiter } from '../../../../../src/store/redis/pipeline/transfer-limiter.js'
import {
  encodeForget,
  encodeInspect,
  encodeRelease,
  encodeRenew,
  type Operation,
} from '../../../../../src/store/redis/protocol/operations.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

interface Submitted {
  readonly key: string
  readonly operation: Operation<unknown>
  reply(...fields: string[]): void
  reject(failure: StoreFailure): void
}

const LARGE_RELEASE = encodeRelease('id', { outcome: { text: 'x'.repeat(1_000_000), keepMs: 1 } })

function setUp() {
  const submitted: Submitted[] = []
  const limiter = new TransferLimiter(
    (key, operation) =>
      new Promise((resolve, reject) => {
        const reply = (...fields: string[]) => resolve(operation.parse({ fields, sentAtMs: 0, receivedAtMs: 0, serverNowMs: 0 }))
        submitted.push({ key, operation, reply, reject })
      }),
  )
  const getKeys = (): string => submitted.map(({ key }) => key).join('')
  const storeResults = (keys: string) => [...keys].map((key) => limiter.send(key, LARGE_RELEASE).catch((error: unknown) => error))
  return { limiter, submitted, getKeys, storeResults }
}

test('an operation passes the waiting results of other locks, but not that of its own', async () => {
  const { limiter, submitted, getKeys, storeResults } = setUp()
  void storeResults('abcde')
  void limiter.send('e', encodeForget())
  void limiter.send('r', encodeRenew('id', 1_000))
  expect(getKeys()).toBe('abcdr')
  expect(limiter.unsent.map(({ kind }) => kind)).toEqual(['releaseWithResult', 'forget'])

  submitted[0]?.reply('1')
  await flushPromises()
  expect(submitted.slice(5).map(({ operation }) => operation.kind)).toEqual(['releaseWithResult', 'forget'])
})

test('withheld listings take turns, and delay no renewal of their lock', async () => {
  const { limiter, submitted, getKeys } = setUp()
  for (const key of 'ab') void limiter.send(key, encodeInspect(key, false))
  for (const { reply } of submitted.splice(0)) reply('7', '5000000')
  await flushPromises()
  void limiter.send('b', encodeRenew('id', 1_000))
  expect(submitted.map(({ operation }) => operation.text)).toEqual(['<10000000 Q', 'R id 1000'])

  submitted[0]?.reply('0')
  await flushPromises()
  expect(getKeys()).toBe('abb')
})

test('an outage fails the waiting transfers, and an error reply only its own', async () => {
  const { submitted, getKeys, storeResults } = setUp()
  const results = storeResults('abcdefg')
  submitted[0]?.reject(new StoreFailure('unreachable', 'OOM', undefined, 'OOM'))
  await flushPromises()
  expect(getKeys()).toBe('abcde')

  const timeout = new StoreFailure('unreachable', 'no response')
  submitted[1]?.reject(timeout)
  expect(await Promise.all(results.slice(5))).toEqual([timeout, timeout])
  expect(getKeys()).toBe('abcde')
})
