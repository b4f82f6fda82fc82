import { afterEach, describe, expect, test } from 'vitest'
import { getRejection, waitForWaiters } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { useLegacy } from '../support/v2/legacy.js'
import { V2Lock } from '../support/v2/v2-lock.js'

/** halocksmith 2 allowed keys of any length, including keys longer than the limit for lock names. */

const redis = useRedis()
const createLock = useLegacy(redis)
const KEY = `report "${'ä'.repeat(5_000)}`
const TRUNCATED_KEY = `${KEY.slice(0, 80)}…`
const v2Locks: V2Lock[] = []

afterEach(() => {
  for (const v2Lock of v2Locks.splice(0)) v2Lock.close()
})

describe.each([{ protocol: 'queue' as const }, { retryTimeout: 10 }])('with %j', (options) => {
  test('locks the key, but not another key with the same prefix', async () => {
    const [a, b] = [createLock(options), createLock(options)]
    const release = await a(KEY)
    const error = await getRejection(createLock({ ...options, retries: 0 })(KEY))
    expect(error).toMatchObject({
      code: 'LOCK_TIMEOUT',
      key: KEY,
      message: `maximum retries hit while aquiring lock for: ${TRUNCATED_KEY}`,
    })
    await (await b(`${KEY}b`))()
    const waiting = b(KEY)
    if ('protocol' in options) await waitForWaiters(a.locksmith, (await a.locksmith.query()).held[0]!.name)
    await release()
    await (await waiting)()
    await redis.expectOnlyTokens()
  })

  test('errors carry the full key, and truncate it in the message', async () => {
    const lock = createLock({ ...options, timeout: 0.3 })
    const release = await lock(KEY)
    await until(() => release.signal.aborted, { description: 'the lease expires' })
    const releaseError = await getRejection(release())
    expect(releaseError).toMatchObject({ key: KEY, message: `you released your lock after expiration on key: ${TRUNCATED_KEY}` })
    await lock.close()
    for (const error of [release.signal.reason, releaseError.cause, await getRejection(lock(KEY))]) {
      expect(error.key).toBe(KEY)
      expect(error.message).toContain(JSON.stringify(TRUNCATED_KEY.slice(0, 80)).slice(1, -1))
      expect(error.message.length).toBeLessThan(500)
      expect(error.stack.length).toBeLessThan(5_000)
    }
  })
})

test('the Redis key contains a digest of the long key', async () => {
  await createLock({ protocol: 'queue' })(KEY)
  const keys: string[] = await redis.keys()
  // All later versions must derive the same Redis key.
  expect(keys).toEqual([`__halocksmith:{${TRUNCATED_KEY}ee65e5ac4b54cddb666c8eff7cbb186c8ac9b8512d4d5be8921545d25491f64e}`])
})

test('the default protocol excludes halocksmith 2 by the full key, and both protocols exclude each other', async () => {
  const v2Lock = await V2Lock.connect(redis.port, `__halocksmith:${KEY}`)
  v2Locks.push(v2Lock)
  const [shared, queued] = [createLock({ retryTimeout: 10 }), createLock({ protocol: 'queue' })]
  const release = await shared(KEY)
  expect(await v2Lock.tryAcquire()).toBe(false)
  const next = queued(KEY)
  await waitForWaiters(queued.locksmith, (await queued.locksmith.query()).held.find(({ name }) => name !== KEY)!.name)
  await release()
  const releaseNext = await next
  expect((await getRejection(createLock({ retries: 0 })(KEY))).message).toContain('maximum retries hit')
  await releaseNext()
  await v2Lock.acquire()
  expect((await getRejection(createLock({ retries: 0 })(KEY))).message).toContain('maximum retries hit')
  expect(await v2Lock.release()).toBe(true)
  await (await shared(KEY))()
  await redis.expectOnlyTokens()
})
