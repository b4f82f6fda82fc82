import { afterEach, describe, expect, test } from 'vitest'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'
import { useLegacy } from '../../support/v2/legacy.js'
import { LockOfV2 } from '../../support/v2/lock-of-v2.js'

/** Keys of any length, as halocksmith 2 had them: longer ones than a name may be. */

const redis = useRedis()
const makeLock = useLegacy(redis)
const KEY = `report "${'ä'.repeat(5_000)}`
const SHORT = `${KEY.slice(0, 80)}…`
const olds: LockOfV2[] = []

afterEach(() => {
  for (const old of olds.splice(0)) old.close()
})

describe.each([{ protocol: 'queue' as const }, { protocol: 'setnx' as const, retryTimeout: 10 }])('with %j', (options) => {
  test('it is locked, and no other with the same beginning', async () => {
    const [a, b] = [makeLock(options), makeLock(options)]
    const release = await a(KEY)
    const error = await errorOf(makeLock({ ...options, retries: 0 })(KEY))
    expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', key: KEY, message: `maximum retries hit while aquiring lock for: ${SHORT}` })
    await (await b(`${KEY}b`))()
    const waiting = b(KEY)
    if (options.protocol === 'queue') await waitersOf(a.locksmith, (await a.locksmith.query()).held[0]!.name)
    await release()
    await (await waiting)()
    await redis.expectOnlyTokens()
  })

  test('errors have it, and show its beginning', async () => {
    const lock = makeLock({ ...options, timeout: 0.3 })
    const release = await lock(KEY)
    await until(() => release.signal.aborted, { what: 'the lease ends' })
    const late = await errorOf(release())
    expect(late).toMatchObject({ key: KEY, message: `you released your lock after expiration on key: ${SHORT}` })
    await lock.close()
    for (const error of [release.signal.reason, late.cause, await errorOf(lock(KEY))]) {
      expect(error.key).toBe(KEY)
      expect(error.message).toContain(JSON.stringify(SHORT.slice(0, 80)).slice(1, -1))
      expect(error.message.length).toBeLessThan(500)
      expect(error.stack.length).toBeLessThan(5_000)
    }
  })
})

test('Redis has a digest of it', async () => {
  await makeLock()(KEY)
  const keys: string[] = await redis.keys()
  // Processes of all later versions must make the same of it.
  expect(keys).toEqual([`__halocksmith:{${SHORT}ee65e5ac4b54cddb666c8eff7cbb186c8ac9b8512d4d5be8921545d25491f64e}`])
})

test('halocksmith 2 knows the whole key; this version excludes itself in either protocol', async () => {
  const theirs = await LockOfV2.connect(redis.port, `__halocksmith:${KEY}`)
  olds.push(theirs)
  const [shared, queued] = [makeLock({ protocol: 'setnx', retryTimeout: 10 }), makeLock()]
  const release = await shared(KEY)
  expect(await theirs.attempt()).toBe(false)
  const next = queued(KEY)
  await waitersOf(queued.locksmith, (await queued.locksmith.query()).held.find(({ name }) => name !== KEY)!.name)
  await release()
  const releaseNext = await next
  expect((await errorOf(makeLock({ protocol: 'setnx', retries: 0 })(KEY))).message).toContain('maximum retries hit')
  await releaseNext()
  await theirs.acquire()
  expect((await errorOf(makeLock({ protocol: 'setnx', retries: 0 })(KEY))).message).toContain('maximum retries hit')
  expect(await theirs.release()).toBe(true)
  await (await shared(KEY))()
  await redis.expectOnlyTokens()
})
