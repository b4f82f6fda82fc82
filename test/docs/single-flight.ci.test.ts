// Runs the recipes of docs/single-flight.md for a write that arrives during a run. Each instance has its own connection to Redis.

import { expect, test, vi } from 'vitest'
import { getGuideExample } from '../support/guides.js'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const makeLocksmith = useLocksmiths(useRedis())

/** Returns a new instance's locksmith, and the functions that `code` declares. */
function createInstance(code: string, scope: object) {
  const names = code.match(/(?<=function )\w+/g)
  return new Function('locksmith', ...Object.keys(scope), `${code}\nreturn { locksmith, ${names} }`)(
    makeLocksmith(),
    ...Object.values(scope),
  )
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
