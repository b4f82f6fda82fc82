import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setTimeout as delay } from 'node:timers/promises'
import fc from 'fast-check'
import { describe, expect, onTestFinished, test } from 'vitest'
import halocksmith, { type HalocksmithOptions, type LockFunction } from '../../src/index.js'
import { getRejection, waitForWaiters } from '../support/locksmiths.js'
import { useWaitsAfterReply } from '../support/real-clocks.js'
import { requireRelease, V3_5_3 } from '../support/released.js'
import { startQuorumServers } from '../support/servers/quorum.js'
import { useRedis } from '../support/servers/redis.js'
import { fuzzParams } from '../support/util/fuzz.js'
import { Random } from '../support/util/random.mjs'
import { until } from '../support/util/until.js'
import { NO_HAREDIS, V2Lock } from '../support/v2/v2-lock.js'

/** A program for halocksmith 2 is upgraded one process at a time, with no change to its options. */

const redis = useRedis()
useWaitsAfterReply()
const V2_KEY = '__halocksmith:a'

function open(options: HalocksmithOptions = {}, create = halocksmith): LockFunction {
  const lock = create({ nodes: [redis.port], retryTimeout: 10, retries: 3_000, ...options })
  onTestFinished(() => lock.close())
  return lock
}

const openReleased = (options?: HalocksmithOptions): LockFunction => open(options, requireRelease(V3_5_3, '.').default)

async function closeAfterTest(connecting: Promise<V2Lock>): Promise<V2Lock> {
  onTestFinished(async () => (await connecting).close())
  return connecting
}

const connectV2 = (key = V2_KEY): Promise<V2Lock> => closeAfterTest(V2Lock.connect(redis.port, key))

/** Makes the next claim check the key of halocksmith 2, which the `queue` protocol skips for a name that was used recently. */
const ageLastToken = () => redis.command('HSET', '__halocksmith:{a}', 'token', `${Date.now() - 20_000}000`)

describe('on one server', () => {
  test('excludes halocksmith 2 in both directions, and across a handoff', async () => {
    const [first, second, v2Lock] = [open(), open(), await connectV2()]
    const release = await first('a')
    expect(await v2Lock.tryAcquire()).toBe(false)

    const waiting = second('a')
    await waitForWaiters(first.locksmith, 'a')
    await release()
    const releaseNext = await waiting
    expect(await v2Lock.tryAcquire()).toBe(false)
    await releaseNext()

    expect(await v2Lock.tryAcquire()).toBe(true)
    expect(await getRejection(open({ retries: 3 })('a'))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await redis.command('GET', V2_KEY)).toMatch(/^\d+$/)
    const last = first('a')
    await v2Lock.release()
    await (await last)()
  })

  test('takes over the expired lock of a crashed process', async () => {
    await redis.command('SET', V2_KEY, Math.floor(Date.now() / 1_000) - 3_600)
    await (await open({ retries: 0 })('a'))()
    await redis.expectOnlyTokens()
  })

  test('leaves no key to a waiter of 3.5.3, which would not delete it', async () => {
    const [current, released] = [open(), openReleased()]
    const release = await current('a')
    const waiting = released('a')
    await waitForWaiters(current.locksmith, 'a')
    await release()
    await (await waiting)()

    await ageLastToken()
    await (await released('a'))()
    await redis.expectOnlyTokens()
  })

  test('writes the key when 3.5.3 has pushed the grant', async () => {
    const [current, released] = [open(), openReleased()]
    const release = await released('a')
    const waiting = current('a')
    await waitForWaiters(released.locksmith, 'a')
    await release()
    const releaseNext = await waiting
    expect(await (await connectV2()).tryAcquire()).toBe(false)
    await releaseNext()
  })

  test('a cycle takes two calls and twelve commands', async () => {
    const lock = open()
    // A holder subscribes in the background and then verifies its lock, unless it is already subscribed, as it is after `once`.
    await lock.locksmith.once('warm-up', () => {})
    const cycle = async () => (await lock('a'))()
    await cycle()
    const { calls } = await redis.countCommands(cycle)
    expect(calls).toMatchObject({ evalsha: 2, time: 2, hmget: 3, hset: 1, hdel: 1, pexpire: 2, getrange: 2, set: 1 })
  })
})

describe.each([2, 3])('with %i nodes', (count) => {
  test('excludes halocksmith 2 after that has made them a replica set', async ({ skip }) => {
    if (NO_HAREDIS) skip(NO_HAREDIS)
    const { nodes } = await startQuorumServers(count, skip)
    const v2Lock = await closeAfterTest(V2Lock.connectToNodes(nodes, V2_KEY))
    const lock = open({ nodes })

    const release = await lock('a')
    expect(await v2Lock.tryAcquire()).toBe(false)
    await release()
    expect(await v2Lock.tryAcquire()).toBe(true)
    expect(await lock.locksmith.tryAcquire('a')).toBeNull()
  })

  test('a lock that was handed off on independent servers excludes a process of halocksmith 2 that starts later', async ({ skip }) => {
    if (NO_HAREDIS) skip(NO_HAREDIS)
    const { nodes, servers } = await startQuorumServers(count, skip)
    const [first, second] = [open({ nodes }), open({ nodes })]
    const release = await first('a')
    const waiting = second('a')
    await waitForWaiters(first.locksmith, 'a')
    await release()
    const releaseNext = await waiting
    await until(async () => (await Promise.all(servers.map((server) => server.command('EXISTS', V2_KEY)))).every(Boolean))

    const v2Lock = await closeAfterTest(V2Lock.connectToNodes(nodes, V2_KEY))
    expect(await v2Lock.tryAcquire()).toBe(false)
    // The release may fail while the lock function moves from the quorum to the primary.
    await releaseNext().catch(() => {})
  })

  test('stops counting the votes of replicas that halocksmith 2 has made writable, and moves to the primary', async ({ skip }) => {
    if (NO_HAREDIS) skip(NO_HAREDIS)
    const { nodes } = await startQuorumServers(count, skip)
    const lock = open({ nodes })
    await (await lock('warm-up'))()
    const warnings: string[] = []
    const onWarning = (event: unknown) => void warnings.push((event as Error).message)
    subscribe('halocksmith:warning', onWarning)
    onTestFinished(() => void unsubscribe('halocksmith:warning', onWarning))

    const v2Lock = await closeAfterTest(V2Lock.connectToNodes(nodes, V2_KEY))
    await v2Lock.acquire()
    let isGranted = false
    const waiting = lock('a').finally(() => (isGranted = true))
    await until(() => isGranted || warnings.some((message) => message.includes('from quorum to replicas')))
    expect(isGranted).toBe(false)

    await v2Lock.release()
    const release = await waiting
    expect(await v2Lock.tryAcquire()).toBe(false)
    await release()
  })
})

/** Holds the lock while `work` runs, or gives up without running it. */
type Contender = (work: () => Promise<void>) => Promise<void>

function toContender(lock: LockFunction): Contender {
  return async (work) => {
    const release = await lock('a')
    await work()
    await release()
  }
}

/** Uses the other features of the lock function's locksmith, which all write or delete the key of halocksmith 2. */
function toVariedContender({ locksmith }: LockFunction, random: Random): Contender {
  const ways: Contender[] = [
    (work) => locksmith.using('a', work),
    (work) => locksmith.using('a', { minHoldMs: 3 }, work),
    (work) => locksmith.using('a', { priority: 1 }, (lock) => lock.extend().then(work)),
    async (work) => void (await locksmith.tryUsing('a', work)),
    async (work) => void (await locksmith.once('a', { keepMs: 0 }, work)),
    async (work) => {
      const lock = await locksmith.acquire('a', { waitMs: random.intInRange([1, 8]) }).catch((error) => {
        if (error.code !== 'LOCK_TIMEOUT') throw error
      })
      if (lock === undefined) return
      await work()
      await lock.release()
    },
  ]
  return (work) => random.pick(ways)(work)
}

const KINDS = {
  'halocksmith 2': async () => {
    const v2Lock = await V2Lock.connect(redis.port, V2_KEY, { timeout: 3, retryTimeoutMs: 1 })
    onTestFinished(() => v2Lock.close())
    const contender: Contender = async (work) => {
      await v2Lock.acquire()
      await work()
      await v2Lock.release()
    }
    return [contender]
  },
  // Two contenders of one process hand the lock off locally.
  current: async () => Array<Contender>(2).fill(toContender(open())),
  'current, with other features': async (random: Random) => {
    const lock = open()
    // A wait of a few milliseconds could end before the previous fleet has answered after the flush.
    await lock.locksmith.using('first', () => {})
    return [toVariedContender(lock, random)]
  },
  'current, with queue': async () => [toContender(open({ protocol: 'queue' }))],
  '3.5.3': async () => Array<Contender>(2).fill(toContender(openReleased())),
  '3.5.3, with setnx': async () => [toContender(openReleased({ protocol: 'setnx' }))],
} satisfies Record<string, (random: Random) => Promise<Contender[]>>

type Kind = keyof typeof KINDS

test.each<[string, Kind[]]>([
  ['halocksmith 2', ['halocksmith 2', 'current, with other features', '3.5.3, with setnx', 'current']],
  ['the queue protocol', ['3.5.3', 'current, with queue', 'current, with other features', '3.5.3, with setnx', 'current']],
])('a random fleet with %s never has two holders or an error', { timeout: 120_000 }, async (_, kinds) => {
  const CYCLES = 15
  const runFleet = async (others: Kind[], seed: number) => {
    await redis.flush()
    const random = new Random(seed)
    const fleet: Kind[] = [kinds[0] as Kind, 'current', ...others]
    const contenders = await Promise.all(fleet.map((kind) => KINDS[kind](random)))
    let [holders, maxHolders] = [0, 0]
    const work = async () => {
      holders += 1
      maxHolders = Math.max(maxHolders, holders)
      await delay(random.intInRange([0, 2]))
      holders -= 1
    }
    const run = async (contender: Contender) => {
      for (let i = 0; i < CYCLES; i++) {
        await contender(work)
        await delay(random.intInRange([0, 6]))
      }
    }

    await Promise.all(contenders.flat().map(run))
    expect(maxHolders).toBe(1)
  }
  const anyKinds = fc.array(fc.constantFrom(...kinds), { minLength: 2, maxLength: 4 })
  await fc.assert(fc.asyncProperty(anyKinds, fc.nat(), runFleet), { ...fuzzParams(6), endOnFailure: true })
})
