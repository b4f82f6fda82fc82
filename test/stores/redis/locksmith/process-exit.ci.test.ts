import { describe, expect, test } from 'vitest'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { EXIT_TIMINGS, useExitScenarios } from '../../../support/processes/process-exit.js'
import { useRedis } from '../../../support/servers/redis.js'

/** A held lock does not keep the process alive. A waiting claim does, and so does an in-flight request. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const { run, expectFree } = useExitScenarios(redis, makeLocksmith)

describe('an otherwise idle process exits when it', () => {
  test.each(['has only made one', 'holds', 'holds several, with a short lease', 'holds through the callback API'])(
    '%s',
    async (scenario) => {
      const worker = run(scenario)
      const ready = await worker.next('ready')
      const exit = await worker.next('exit')
      expect(await worker.exited).toEqual({ code: 0, signal: null })
      expect(exit.atMs - ready.atMs).toBeLessThan(2_500)
      expect(worker.output).toBe('')
    },
  )

  test('holds locks, which then expire with their lease', async () => {
    const locksmith = makeLocksmith()
    const worker = run('holds several, with a short lease')
    await worker.exited
    const lock = await locksmith.acquire(['k', 'l'], { waitMs: 5_000 })
    await expect(lock.release()).resolves.toEqual({ released: true })
  })
})

describe('a process stays alive while it', () => {
  test.each(['waits for a busy lock', 'waits through the callback API', 'waits in a worker thread'])('%s', async (scenario) => {
    const lock = await makeLocksmith().acquire('taken')
    const worker = run(scenario)
    await worker.next('ready')
    // Longer than any of its sockets or timers lingers, and longer than a waiter's polling interval.
    const early = await Promise.race([worker.exited, new Promise((resolve) => setTimeout(resolve, 2_500, 'it waits'))])
    expect(early).toBe('it waits')
    await lock.release()
    await worker.next('granted')
    expect(await worker.exited).toEqual({ code: 0, signal: null })
  })

  test('waits for an unreachable server', async () => {
    const worker = run('waits for a server that is not there', { REDIS_URL: 'redis://127.0.0.1:1' })
    expect(await worker.next('rejected')).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(await worker.exited).toEqual({ code: 0, signal: null })
  })

  test('acquires and releases', async () => {
    const worker = run('acquires and releases')
    expect(await worker.next('ready')).toMatchObject({ outcome: { released: true } })
    expect(await worker.exited).toEqual({ code: 0, signal: null })
    await redis.expectOnlyTokens()
  })

  test('uses every operation once', async () => {
    await makeLocksmith().acquire('taken')
    const worker = run('uses everything once')
    expect((await worker.next('ready')).results).toEqual(['used', null, 'LOCK_TIMEOUT', 1, 0, 'used'])
    expect(await worker.exited).toEqual({ code: 0, signal: null })
  })

  test('locks through the callback API', async () => {
    const worker = run('locks through the callback API')
    expect(await worker.next('ready')).toMatchObject({ error: null, releaseError: null })
    expect(await worker.exited).toEqual({ code: 0, signal: null })
  })
})

test.each(EXIT_TIMINGS)('a lock released before process.exit() is free immediately, when the process exits %s', (when) =>
  expectFree({ url: redis.url }, { WHEN: when }),
)
