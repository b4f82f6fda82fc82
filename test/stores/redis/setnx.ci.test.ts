import { afterEach, describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { configureLibrary } from '../../support/clients/libraries.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { LEASE_MS, RENEWAL_DUE_MS, skipAhead, useWaitsAfterReply } from '../../support/real-clocks.js'
import { isLastToken, useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'
import { until } from '../../support/util/until.js'
import { useLegacy } from '../../support/v2/legacy.js'
import { V2Lock } from '../../support/v2/v2-lock.js'

/** `protocol: 'setnx'`: processes of the current version and of halocksmith 2 share locks on a real server. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useWaitsAfterReply()
const createLegacyLock = useLegacy(redis)
const KEY = '__halocksmith:a'
const v2Locks: V2Lock[] = []

afterEach(() => {
  for (const lock of v2Locks.splice(0)) lock.close()
})

const createSetnxLocksmith = (options: object = {}): Locksmith => makeLocksmith({ protocol: 'setnx', pollMs: 10, ...options })

async function connectV2Lock(options: { timeout?: number } = {}, key = KEY): Promise<V2Lock> {
  const lock = await V2Lock.connect(redis.port, key, options)
  v2Locks.push(lock)
  return lock
}

const getV2Value = (): Promise<string | null> => redis.command('GET', KEY)
const serverMs = async (): Promise<number> => {
  const [seconds, us]: [string, string] = await redis.command('TIME')
  return Number(seconds) * 1_000 + Number(us) / 1_000
}

test("rejects with the server's error if the ACL forbids reading the halocksmith 2 key", async () => {
  await redis.command('ACL', 'SETUSER', 'blind', 'on', '>secret', '~*', '&*', '+@all', '-getrange')
  const locksmith = createSetnxLocksmith({ redis: { username: 'blind', password: 'secret' } })
  expect(await getRejection(locksmith.acquire('a', { waitMs: 5_000 }))).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    // The error must not be reported as an unrecognized reply that merely quotes this message.
    message: expect.stringMatching(/^(?!.*unexpected reply).*(?:can't run this command|no permissions to run)/),
  })
})

describe('with a halocksmith 2 process', () => {
  test('waits for a lock that halocksmith 2 holds, and acquires it after the release', async () => {
    const [v2Lock, locksmith] = [await connectV2Lock(), createSetnxLocksmith()]
    await v2Lock.acquire()
    expect(await locksmith.tryAcquire('a')).toBeNull()
    expect(await getRejection(locksmith.acquire('a', { waitMs: 50 }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    const waiting = locksmith.acquire('a')
    await v2Lock.release()
    const lock = await waiting
    expect(lock.state).toBe('held')
    await lock.release()
    expect(await getV2Value()).toBeNull()
  })

  test('makes halocksmith 2 wait until the lock is released', async () => {
    const [v2Lock, locksmith] = [await connectV2Lock(), createSetnxLocksmith()]
    const lock = await locksmith.acquire('a')
    expect(await v2Lock.tryAcquire()).toBe(false)
    const waiting = v2Lock.acquire()
    await lock.release()
    await waiting
    expect(await locksmith.tryAcquire('a')).toBeNull()
    expect(await v2Lock.release()).toBe(true)
    await redis.expectOnlyTokens()
  })

  test('writes a v2 key that holds the lease expiry plus one to two seconds, and expires with the lease', async () => {
    const ttlMs = 60_000
    const requestedAtMs = await serverMs()
    const lock = await createSetnxLocksmith().acquire('a', { ttlMs })
    const grantedMs = await serverMs()
    const v2Value = await getV2Value()
    expect(v2Value).toMatch(new RegExp(`^\\d{10}\\.${lock.fencingToken}$`))
    expect(Number(v2Value) * 1_000).toBeGreaterThan(requestedAtMs + ttlMs + 900)
    expect(Number(v2Value) * 1_000).toBeLessThan(grantedMs + ttlMs + 2_200)
    const beforeMs = await serverMs()
    const remainingMs: number = await redis.command('PTTL', KEY)
    const checkedAtMs = Number(await redis.command('HGET', '__halocksmith:{a}', 'ends')) - remainingMs
    expect(checkedAtMs).toBeGreaterThanOrEqual(beforeMs - 100)
    expect(checkedAtMs).toBeLessThanOrEqual((await serverMs()) + 100)
    await lock.release()
  })

  test('updates the v2 key on renewal', async () => {
    const lock = await createSetnxLocksmith().acquire('a', { ttlMs: 5_000 })
    const before = Number(await getV2Value())
    await lock.extend(60_000)
    expect(Number(await getV2Value())).toBeGreaterThan(before + 50)
    await lock.release()
  })

  test('preserves mutual exclusion among four contenders of each version', async () => {
    const [CYCLES, tokens] = [12, [] as number[]]
    let [holders, maxHolders, entries] = [0, 0, 0]
    const critical = async () => {
      maxHolders = Math.max(maxHolders, ++holders)
      entries += 1
      await redis.command('PING')
      holders -= 1
    }
    const v2Runs = Array.from({ length: 4 }, async () => {
      const lock = await connectV2Lock()
      for (let i = 0; i < CYCLES; i++) {
        await lock.acquire()
        await critical()
        await lock.release()
      }
    })
    const currentRuns = Array.from({ length: 4 }, async () => {
      const locksmith = createSetnxLocksmith()
      for (let i = 0; i < CYCLES; i++) {
        const lock = await locksmith.acquire('a')
        tokens.push(lock.fencingToken)
        await critical()
        await lock.release()
      }
    })
    await Promise.all([...v2Runs, ...currentRuns])
    expect({ maxHolders, entries }).toEqual({ maxHolders: 1, entries: 8 * CYCLES })
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b))
    expect(new Set(tokens).size).toBe(tokens.length)
  })
})

describe('after a crash', () => {
  test('of halocksmith 2, takes its lock over no earlier than a second after the expiry', async () => {
    const v2Lock = await connectV2Lock({ timeout: 1 })
    await v2Lock.acquire()
    const endsMs = Number(await getV2Value()) * 1_000
    const lock = await createSetnxLocksmith().acquire('a')
    expect(lock.fencingToken / 1_000).toBeGreaterThanOrEqual(endsMs + 1_000)
    // The late release does not affect the new holder.
    expect(await v2Lock.release()).toBe(false)
    expect(await (await connectV2Lock()).tryAcquire()).toBe(false)
    await lock.release()
  })

  test('of the current version, halocksmith 2 takes over after the lease, and the original lock is lost', async () => {
    const lock = await createSetnxLocksmith().acquire('a', { ttlMs: 200, autoExtend: false })
    const v2Lock = await connectV2Lock()
    await v2Lock.acquire()
    expect(await serverMs()).toBeGreaterThan(lock.fencingToken / 1_000 + 200)
    expect(lock.state).toBe('lost')
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    expect(await createSetnxLocksmith().tryAcquire('a')).toBeNull()
    expect(await v2Lock.release()).toBe(true)
  })

  test('of the current version, another locksmith takes over as soon as the lease expires', async () => {
    const lock = await createSetnxLocksmith().acquire('a', { ttlMs: 200, autoExtend: false })
    // Make the v2 key last an hour, so that waiting for it would time out.
    await redis.command('SET', KEY, `${Math.floor(Date.now() / 1_000) + 3_600}.${lock.fencingToken}`)
    const next = await createSetnxLocksmith({ pollMs: 60_000 }).acquire('a', { waitMs: 30_000 })
    expect((next.fencingToken - lock.fencingToken) / 1_000).toBeGreaterThanOrEqual(200)
    await next.release()
    expect(await getV2Value()).toBeNull()
  })
})

describe('when halocksmith 2 changes the v2 key', () => {
  test('by overwriting it after a lost race, the lock stays held and release() deletes the key', async () => {
    const [locksmith, other] = [createSetnxLocksmith(), createSetnxLocksmith()]
    const lock = await locksmith.acquire('a')
    await redis.command('GETSET', KEY, Math.floor(Date.now() / 1_000) + 500)
    expect(await other.tryAcquire('a')).toBeNull()
    expect(await (await connectV2Lock()).tryAcquire()).toBe(false)
    expect(lock.state).toBe('held')
    expect((await lock.release()).released).toBe(true)
    expect(await getV2Value()).toBeNull()
    expect(await (await connectV2Lock()).tryAcquire()).toBe(true)
  })

  test('by releasing twice, other locksmiths stay excluded and the next renewal restores the key', async () => {
    const [locksmith, other, v2Lock] = [createSetnxLocksmith(), createSetnxLocksmith(), await connectV2Lock()]
    // A background subscription would renew the lock and restore the key too early.
    await locksmith.using('warm-up', () => {})
    await skipAhead(1_000)
    await v2Lock.acquire()
    await v2Lock.release()
    const lock = await locksmith.acquire('a')
    await v2Lock.release()
    expect(await getV2Value()).toBeNull()
    expect(await other.tryAcquire('a')).toBeNull()
    await lock.extend()
    expect(await v2Lock.tryAcquire()).toBe(false)
    await lock.release()
  })

  test('by acquiring a lost lock, the renewal reports the loss and leaves the key unchanged', async () => {
    const v2Lock = await connectV2Lock()
    const lock = await createSetnxLocksmith().acquire('a')
    await redis.command('DEL', '__halocksmith:{a}', KEY)
    await v2Lock.acquire()
    const v2Value = await getV2Value()
    expect(await getRejection(lock.extend())).toMatchObject({ code: 'LOCK_LOST' })
    expect(await getV2Value()).toBe(v2Value)
  })

  test('by acquiring a lost lock, the release reports the loss and leaves the key unchanged', async () => {
    const v2Lock = await connectV2Lock()
    const lock = await createSetnxLocksmith().acquire('a')
    await redis.command('DEL', '__halocksmith:{a}', KEY)
    await v2Lock.acquire()
    const v2Value = await getV2Value()
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    expect(await getV2Value()).toBe(v2Value)
  })

  test.each(['', '.', '.0', '.25', ' '])('honors a timestamp with the suffix %j', async (suffix) => {
    await redis.command('SET', KEY, `${Math.floor(Date.now() / 1_000) + 100}${suffix}`)
    expect(await createSetnxLocksmith().tryAcquire('a')).toBeNull()
  })

  test('locks a name whose key has another type, which halocksmith 2 cannot lock, and leaves that key unchanged', async () => {
    await redis.command('HSET', KEY, 'a', 'b')
    await createSetnxLocksmith().using('a', (lock) => lock.extend())
    await createSetnxLocksmith().forceRelease('a')
    expect(await redis.command('HGET', KEY, 'a')).toBe('b')
  })

  test('leaves data unchanged that the application has written while the lock was held', async () => {
    const lock = await createSetnxLocksmith().acquire('a')
    await redis.command('SET', KEY, 'mine')
    await lock.extend()
    await lock.release()
    expect(await getV2Value()).toBe('mine')
  })

  test.each(['someone', 'NaN', '42'])('reports the string %j as a conflict and leaves it unchanged', async (value) => {
    const detail = 'holds a string that is not a halocksmith 2 lock'
    await redis.command('SET', KEY, value)
    const before = await redis.command('DUMP', KEY)
    const error = await getRejection(createSetnxLocksmith().acquire('a'))
    expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: 'a', message: expect.stringContaining(`${KEY} ${detail}`) })
    expect(await redis.command('DUMP', KEY)).toEqual(before)
  })
})

test.each(['', 'a', '%', '%25', '{a}', '{}', 'a b\n', '%7B', '\u{1F512}'])('uses the halocksmith 2 key for the name %j', async (name) => {
  const v2Lock = await connectV2Lock({}, `__halocksmith:${name}`)
  const locksmith = createSetnxLocksmith()
  const lock = await locksmith.acquire(name)
  expect(await v2Lock.tryAcquire()).toBe(false)
  await lock.release()
  await v2Lock.acquire()
  expect(await locksmith.tryAcquire(name)).toBeNull()
})

describe('with processes that use the default protocol', () => {
  test('excludes them in both directions, and queued waiters go first', async () => {
    const [locksmith, queue] = [createSetnxLocksmith(), makeLocksmith()]
    const lock = await locksmith.acquire('a')
    const waiting = queue.acquire('a')
    await waitForWaiters(queue, 'a')
    const behind = createSetnxLocksmith().acquire('a')
    await lock.release()
    const second = await waiting
    expect(second.fencingToken).toBeGreaterThan(lock.fencingToken)
    await second.release()
    const third = await behind
    expect(third.fencingToken).toBeGreaterThan(second.fencingToken)
    await third.release()
    await redis.expectOnlyTokens()
  })

  test('does not report the v2 key of a crashed locksmith as a conflict', async () => {
    await createSetnxLocksmith().acquire('a', { ttlMs: 60_000, autoExtend: false })
    // Make the lease look long expired.
    await redis.command(
      'HDEL',
      '__halocksmith:{a}',
      ...(await redis.command('HKEYS', '__halocksmith:{a}')).filter((f: string) => f !== 'token'),
    )
    const token = `${Date.now() - 60_000}000`
    await redis.command('HSET', '__halocksmith:{a}', 'token', token)
    await redis.command('SET', KEY, `${Math.floor(Date.now() / 1_000) + 1}.${token}`)
    const lock = await makeLocksmith().acquire('a')
    await lock.release()
  })
})

describe('the script', () => {
  const V2_KEY = 'p:k'
  const call = createScriptRunner(redis, { protocol: 'setnx', oldPrefix: 'p:' })

  test('repeats the grant if the holder resends its request', async () => {
    const replies = await call(acquireOperation('h.1'))
    expect(replies).toEqual([expect.stringMatching(/^1 \d+ 60000 0$/)])
    expect(await call(acquireOperation('h.1'))).toEqual(replies)
  })

  test('rejects a request that arrives after its cancellation', async () => {
    expect(await call('L w.1 0 1 0', acquireOperation('w.1'))).toEqual(['0', '4'])
  })

  /** The lock is pushed to the waiter `w.1`, and halocksmith 2 takes its key before the waiter has asked for that grant. */
  async function loseRaceAfterHandoff(): Promise<string> {
    await call(acquireOperation('h.1'), acquireOperation('w.1'), 'L h.1 0 0 0')
    expect(await redis.command('HGET', STATE_KEY, 'w.1')).toBe('xinfo')
    const v2Value = `${Math.floor(Date.now() / 1_000) + 100}`
    expect(await redis.command('SETNX', V2_KEY, v2Value)).toBe(1)
    return v2Value
  }

  test('withholds a pushed grant while halocksmith 2 has the key, and queues later claims behind it', async () => {
    await loseRaceAfterHandoff()
    const replies = await call(acquireOperation('w.1', { ticket: 7 }), acquireOperation('n.1'))
    expect(replies).toEqual(['0 7 1000 2', expect.stringMatching(/^0 \d{16} /)])

    await redis.command('DEL', V2_KEY)
    expect(await call(acquireOperation('w.1', { ticket: 7 }))).toEqual([expect.stringMatching(/^1 /)])
    expect(await redis.command('GET', V2_KEY)).toMatch(new RegExp(`^\\d{10}\\.${await redis.command('HGET', STATE_KEY, 'token')}$`))
  })

  test('hides a withheld grant from the lookup of an owner, so that restore() cannot take the key', async () => {
    await loseRaceAfterHandoff()
    expect(await call('Q o')).toEqual(['0'])
    await redis.command('DEL', V2_KEY)
    expect(await call('Q o')).toEqual([expect.arrayContaining(['w.1'])])
  })

  test.each(['L w.1 0 1 0', 'F w.1'])('leaves the key of halocksmith 2 when "%s" removes a withheld grant', async (operation) => {
    const v2Value = await loseRaceAfterHandoff()
    expect(await call(operation)).toEqual(['1'])
    expect(await redis.command('GET', V2_KEY)).toBe(v2Value)
  })

  test.each(['L h.1 0 0 0', 'L h.1 0 1 5', 'D 0 9 h.1 0 0 0u', 'W h.1 0'])('deletes an overwritten key for "%s"', async (operation) => {
    await call(acquireOperation('h.1'))
    await redis.command('GETSET', V2_KEY, Math.floor(Date.now() / 1_000) + 100)
    expect(await call(operation)).toEqual(['1'])
    expect(await redis.command('EXISTS', V2_KEY)).toBe(0)
  })

  test('deletes the v2 key when it force-releases the holder by its id', async () => {
    await call(acquireOperation('h.1'))
    expect(await call('F o.1')).toEqual(['0'])
    expect(await redis.command('EXISTS', V2_KEY)).toBe(1)
    expect(await call('F h.1')).toEqual(['1'])
    expect(await redis.command('EXISTS', V2_KEY)).toBe(0)
  })
})

describe('other kinds of claim', () => {
  test.each<[string, (locksmith: Locksmith, work: () => Promise<boolean>) => Promise<boolean>]>([
    ['once()', (locksmith, work) => locksmith.once('a', work)],
    ['a priority', (locksmith, work) => locksmith.using('a', { priority: 1 }, work)],
  ])('%s waits for halocksmith 2, and then excludes it', async (_, run) => {
    const [v2Lock, locksmith] = [await connectV2Lock(), createSetnxLocksmith()]
    await v2Lock.acquire()
    let hasRun = false
    const running = run(locksmith, () => {
      hasRun = true
      return v2Lock.tryAcquire()
    })
    expect(await getRejection(createSetnxLocksmith().acquire('a', { waitMs: 50 }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(hasRun).toBe(false)

    await v2Lock.release()
    expect(await running).toBe(false)
    await until(async () => (await getV2Value()) === null)
  })

  test('steal takes the key from a current holder, but not from halocksmith 2', async () => {
    const [v2Lock, { locks }] = [await connectV2Lock(), createSetnxLocksmith()]
    await createSetnxLocksmith().acquire('a')
    expect(await locks.request('a', { steal: true }, () => v2Lock.tryAcquire())).toBe(false)

    await v2Lock.acquire()
    const error = await getRejection(locks.request('a', { steal: true }, () => {}))
    expect(error).toMatchObject({ code: 'LOCK_CONFLICT', message: expect.stringContaining('cannot be stolen') })
  })

  test('a reader waits for halocksmith 2, and never deletes its key', async () => {
    const [v2Lock, { read }] = [await connectV2Lock(), createSetnxLocksmith().readWriteLock('a')]
    const reader = await read.acquire()
    await v2Lock.acquire()
    await reader.release()
    expect(await read.tryAcquire()).toBeNull()
  })

  test('the key follows a local handoff, and a renewal in a thread', async () => {
    const locksmith = createSetnxLocksmith({ renewInThread: true, ttlMs: 3_000 })
    const first = await locksmith.acquire('a')
    const waiting = locksmith.acquire('a')
    await first.release()
    const second = await waiting
    const before = Number(await getV2Value())
    await until(async () => Number(await getV2Value()) >= before + 1)
    expect(await (await connectV2Lock()).tryAcquire()).toBe(false)
    await second.release()
    expect(await getV2Value()).toBeNull()
  })
})

describe('supported features', () => {
  test('supports query, abort, forceRelease, loss detection and minHoldMs', async () => {
    const [locksmith, other] = [createSetnxLocksmith(), createSetnxLocksmith()]
    const lock = await locksmith.acquire('a', { metadata: { who: 'me' }, ttlMs: LEASE_MS })
    expect(await other.query({ name: 'a' })).toMatchObject({
      held: [{ fencingToken: lock.fencingToken, metadata: { who: 'me' } }],
      pending: [],
    })
    const abort = new AbortController()
    const waiting = getRejection(other.acquire('a', { signal: abort.signal }))
    abort.abort(new Error('enough'))
    expect((await waiting).message).toBe('enough')
    expect(await other.forceRelease('a')).toBe(1)
    expect(await getV2Value()).toBeNull()
    await skipAhead(RENEWAL_DUE_MS)
    await until(() => lock.state === 'lost', { description: 'the loss is noticed' })
    const kept = await other.acquire('a', { minHoldMs: 600_000 })
    await kept.release()
    expect(await locksmith.tryAcquire('a')).toBeNull()
    expect(await (await connectV2Lock()).tryAcquire()).toBe(false)

    await (await other.acquire('b', { minHoldMs: 100 })).release()
    await (await locksmith.acquire('b')).release()
  })

  test('a force release with the default protocol, as from the command line, frees the lock for halocksmith 2', async () => {
    await createSetnxLocksmith().acquire('a')
    expect(await makeLocksmith().forceRelease('a')).toBe(1)
    expect(await (await connectV2Lock()).tryAcquire()).toBe(true)
  })

  test('a steal with the default protocol leaves no key of the former holder', async () => {
    await createSetnxLocksmith().acquire('a')
    await makeLocksmith().locks.request('a', { steal: true }, () => {})
    expect(await getV2Value()).toBeNull()
  })

  test('a force release through a client with a key prefix removes only the copy under that prefix', async () => {
    const connected = await configureLibrary('ioredis 5', { keyPrefix: 'app:' }).connect(redis.port)
    onTestFinished(() => connected.dispose())
    const options = { client: connected.raw, onWarning() {} }
    await createSetnxLocksmith().acquire('a')
    await using holder = createLocksmith({ ...options, protocol: 'setnx' })
    await using operator = createLocksmith(options)
    await holder.acquire('a')
    expect(await operator.forceRelease('a')).toBe(1)
    expect([await redis.command('EXISTS', KEY), await redis.command('EXISTS', `app:${KEY}`)]).toEqual([1, 0])
  })

  test('force-releases a lock that halocksmith 2 holds', async () => {
    const v2Lock = await connectV2Lock()
    await v2Lock.acquire()
    expect(await createSetnxLocksmith().forceRelease('a')).toBe(1)
    expect(await getV2Value()).toBeNull()
    expect(await createSetnxLocksmith().forceRelease('a')).toBe(0)
  })

  test('serializes the claims of one process and leaves no keys behind', async () => {
    const locksmith = createSetnxLocksmith()
    let holders = 0
    await Promise.all(
      Array.from({ length: 40 }, () =>
        locksmith.using('a', async () => {
          expect(++holders).toBe(1)
          await redis.command('PING')
          holders -= 1
        }),
      ),
    )
    await redis.expectEmpty('__halocksmith:', isLastToken)
  })

  test('supports the halocksmith 2 lock function', async () => {
    const lock = createLegacyLock({ retryTimeout: 10, retries: 20, timeout: 60 })
    const v2Lock = await connectV2Lock()
    await v2Lock.acquire()
    expect(await getRejection(lock('a'))).toMatchObject({ message: 'maximum retries hit while aquiring lock for: a' })
    await v2Lock.release()
    const release = await lock('a')
    expect(await v2Lock.tryAcquire()).toBe(false)
    await release()
    expect(await v2Lock.tryAcquire()).toBe(true)
  })
})
