import { expect, test } from 'vitest'
import { TransferLimiter } from '../../../../../src/store/redis/pipeline/transfer-limiter.js'
import { encodeInspect, type Operation } from '../../../../../src/store/redis/protocol/operations.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

interface Submitted {
  readonly key: string
  readonly operation: Operation<unknown>
  reply(...fields: string[]): void
  reject(failure: StoreFailure): void
}

function setUp(now = () => 0) {
  const submitted: Submitted[] = []
  const limiter = new TransferLimiter(
    { now },
    (key, operation) =>
      new Promise((resolve, reject) => {
        const reply = (...fields: string[]) => resolve(operation.parse({ fields, sentAtMs: 0, receivedAtMs: 0, serverNowMs: 0 }))
        submitted.push({ key, operation, reply, reject })
      }),
  )
  const getKeys = (): string => submitted.map(({ key }) => key).join('')
  const read = (keys: string) => [...keys].map((key) => limiter.read(key, encodeInspect(key, false)).catch((error: unknown) => error))
  /** Reserves the limits of the submitted reads, as the pipeline does when it sends them, and returns their sum. */
  const flush = (): number => submitted.reduce((sum, { operation }) => sum + (operation.getReplyLimitBytes?.() ?? Number.NaN), 0)
  const withholdAll = async (sizeBytes: number): Promise<void> => {
    flush()
    for (const { reply } of submitted.splice(0)) reply('7', String(sizeBytes))
    await flushPromises()
  }
  return { submitted, getKeys, read, flush, withholdAll }
}

test.each([8, 128, 4_096])('unanswered reads stay below the hard limit if %i start in each tick', (count) => {
  const { submitted, read, flush } = setUp()
  while (submitted.length < 4_096) {
    void read('k'.repeat(count))
    expect(flush()).toBeLessThan(32 * 2 ** 20)
  }
})

test('withheld replies are fetched within the soft limit, and then free the budget', async () => {
  const { submitted, getKeys, read, flush, withholdAll } = setUp()
  void read('ab')
  const initialBytes = flush()
  await withholdAll(5_000_000)
  for (const key of 'ab') {
    expect(getKeys()).toBe(key)
    submitted.pop()?.reply('0')
    await flushPromises()
  }

  void read('ab')
  expect(flush()).toBe(initialBytes)
})

test('a reply that is withheld again and again fails its read', async () => {
  const { submitted, read, withholdAll } = setUp()
  const [result] = read('a')
  for (let i = 0; i < 1_000 && submitted.length > 0; i++) await withholdAll(1)

  expect(submitted).toEqual([])
  expect(await result).toMatchObject({ kind: 'refused', message: expect.stringContaining('unexpected reply from Redis') })
})

test('after a read went unanswered, replies are kept small for a while', async () => {
  let nowMs = 0
  const { submitted, read, flush } = setUp(() => nowMs)
  const results = read('a')
  flush()
  submitted.pop()?.reject(new StoreFailure('unreachable', 'no response'))
  await Promise.all(results)

  void read('abcdefgh')
  expect(flush()).toBeLessThan(500_000)
  nowMs = 30_000
  void read('abcdefgh')
  expect(flush()).toBeGreaterThan(20_000_000)
})

test('an outage fails the waiting fetches, and an error reply only its own', async () => {
  const { submitted, getKeys, read, withholdAll } = setUp()
  const results = read('abcdefg')
  await withholdAll(1_700_000)
  submitted[0]?.reject(new StoreFailure('unreachable', 'OOM', undefined, 'OOM'))
  await flushPromises()
  expect(getKeys()).toBe('abcde')

  const timeout = new StoreFailure('unreachable', 'no response')
  submitted[1]?.reject(timeout)
  expect(await Promise.all(results.slice(5))).toEqual([timeout, timeout])
  expect(getKeys()).toBe('abcde')
})
