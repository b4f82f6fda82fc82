// Runs the recipes of docs/single-flight.md for a write that arrives during a run, and for an early refresh.

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { getGuideExample } from '../support/guides.js'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const makeLocksmith = useLocksmiths(useRedis())

/** Returns an instance's locksmith, by default with its own connection to Redis, and the functions that `code` declares. */
function createInstance(code: string, scope: object, locksmith = makeLocksmith()) {
  const names = code.match(/(?<=function )\w+/g)
  return new Function('locksmith', ...Object.keys(scope), `${code}\nreturn { locksmith, ${names} }`)(locksmith, ...Object.values(scope))
}

/** Returns a value, and a job that reads it. The job's first run lasts until `finishFirstRun()`. */
function createSource() {
  const source = { value: 'old', job: vi.fn(async (): Promise<string> => source.value), finishFirstRun() {} }
  source.job.mockImplementationOnce(() => {
    const { value } = source
    return new Promise((resolve) => (source.finishFirstRun = () => resolve(value)))
  })
  return source
}

test.for(['the same', 'another'])('a write by %s instance during a load leaves no old value cached', async (writerName) => {
  const source = createSource()
  const code = getGuideExample('single-flight', 'Invalidating after a write')
  const scope = { loadPrices: source.job, savePrices: (value: string) => (source.value = value) }
  const reader = createInstance(code, scope)
  const writer = writerName === 'another' ? createInstance(code, scope) : reader
  const load = reader.getPrices()
  await until(() => source.job.mock.calls.length)
  const write = writer.setPrices('new')
  await waitForWaiters(writer.locksmith, 'prices')
  source.finishFirstRun()
  expect(await load).toBe('old')
  await write
  expect([await reader.getPrices(), await writer.getPrices()]).toEqual(['new', 'new'])
  expect(source.job).toHaveBeenCalledTimes(2)
})

const ONE_MORE_RUN = 'One more run after a change'

test('the changes during a run cause exactly one more', async () => {
  const source = createSource()
  const [first, second] = [1, 2].map(() => createInstance(getGuideExample('single-flight', ONE_MORE_RUN), { rebuildIndex: source.job }))
  const calls = [first.onChange()]
  await until(() => source.job.mock.calls.length)
  calls.push(second.onChange())
  await waitForWaiters(first.locksmith, 'index')
  source.value = 'new'
  await Promise.all([first.onChange(), second.onChange()])
  source.finishFirstRun()
  await Promise.all(calls)
  expect(source.job.mock.settledResults.map(({ value }) => value)).toEqual(['old', 'new'])
  expect((await first.locksmith.query()).held).toEqual([])
})

test('a failed wait for the next run does not block later changes', async () => {
  const rebuildIndex = vi.fn()
  const { locksmith, onChange } = createInstance(getGuideExample('single-flight', ONE_MORE_RUN), { rebuildIndex })
  vi.spyOn(locksmith, 'using').mockRejectedValueOnce(new Error('timed out'))
  await expect(onChange()).rejects.toThrow('timed out')
  await onChange()
  expect(rebuildIndex).toHaveBeenCalledOnce()
})

test.for([
  ['Invalidating after a write', 'getPrices', undefined],
  [ONE_MORE_RUN, 'onChange', 'LOCK_LOST'],
] as const)('%s: another instance takes over from a run that hangs', async ([heading, call, errorCode]) => {
  const source = createSource()
  const code = getGuideExample('single-flight', heading)
  const scope = { loadPrices: source.job, rebuildIndex: source.job }
  const hung = createInstance(code.replace(/maxHoldMs: [\d_]+/, 'maxHoldMs: 1_000'), scope)[call]()
  await until(() => source.job.mock.calls.length)
  await createInstance(code, scope)[call]()
  expect(source.job).toHaveBeenCalledTimes(2)
  source.finishFirstRun()
  const [outcome] = await Promise.allSettled([hung])
  expect(Object(outcome).reason?.code).toBe(errorCode)
})

describe('refreshing early', () => {
  const MINUTE_MS = 60_000
  const createToken = (id: string) => ({ access_token: id, expires_in: 3_600 })

  /** Returns two instances that have received the token `first`, which lasts for an hour. */
  async function createFleet() {
    const clock = new FakeClock()
    const store = new TestStore({ clock })
    const requestToken = vi.fn(async () => createToken('second')).mockResolvedValueOnce(createToken('first'))
    const log = vi.fn()
    const scope = { requestToken, Date: { now: () => clock.now() }, console: { error: log } }
    const code = getGuideExample('single-flight', 'Refreshing early')
    const instances = [1, 2].map(() => createInstance(code, scope, createLocksmith({ store })))
    onTestFinished(async () => {
      await Promise.all([...instances.map(({ locksmith }) => locksmith.close()), clock.advance(10_000)])
    })
    const getTokens = () => Promise.all(instances.map(async ({ getToken }) => (await getToken()).access_token))
    expect(await getTokens()).toEqual(['first', 'first'])
    return { clock, requestToken, log, getTokens }
  }

  test('callers get the old token while one instance requests the next', async () => {
    const { clock, requestToken, getTokens } = await createFleet()
    let hasResponded = false
    requestToken.mockImplementationOnce(async () => {
      await until(() => hasResponded)
      return createToken('second')
    })
    await clock.advance(56 * MINUTE_MS)
    expect(await getTokens()).toEqual(['first', 'first'])
    await clock.advance(1_000)
    expect(await getTokens()).toEqual(['first', 'first'])
    hasResponded = true
    await until(async () => (await getTokens()).every((token) => token === 'second'))
    expect(requestToken).toHaveBeenCalledTimes(2)
  })

  test('a failed refresh is logged, and a later call repeats it', async () => {
    const { clock, requestToken, log, getTokens } = await createFleet()
    requestToken.mockRejectedValueOnce(new Error('not now'))
    await clock.advance(56 * MINUTE_MS)
    expect(await getTokens()).toEqual(['first', 'first'])
    await until(() => log.mock.calls.length)
    await until(async () => (await getTokens()).every((token) => token === 'second'))
  })

  test('callers wait instead of getting a token that is about to expire', async () => {
    const { clock, requestToken, getTokens } = await createFleet()
    await clock.advance(59.5 * MINUTE_MS)
    expect(await getTokens()).toEqual(['second', 'second'])
    expect(requestToken).toHaveBeenCalledTimes(2)
  })
})
