/** Tests that a released version and the current version read and rewrite the same pools of a rate limiter. */

import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type LockInfo, type LocksmithOptions } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { createRecordStore } from '../../src/store/index.js'
import { getPoolStartMs, getSlot, queryShares } from './pool-shares.js'
import { requireRelease, V3_5_3 } from './released.js'

const LOCK = 'api:weight'
const CURRENT = { createLocksmith, createRateLimiter, createRecordStore }

type GetOptions = (createStore: typeof createRecordStore) => LocksmithOptions
type Caller = ReturnType<typeof createCaller>
/** Opens a locksmith of one version. Those with the same name count as one process. */
type Open = (name: string) => Caller

/** Finds a window whose current step has just begun, so that all calls of a test fall into one pool. */
function findWindowMs(minStepMs: number): number {
  let stepMs = minStepMs
  while (Math.floor((10 * (Date.now() % stepMs)) / stepMs) !== 1) stepMs += 7
  return 100 * stepMs
}

/** @param windowsMs one for each pool to which a call can add */
function createCaller(version: typeof CURRENT, options: LocksmithOptions, windowsMs: readonly number[]) {
  const locksmith = version.createLocksmith(options)
  onTestFinished(() => locksmith.close())
  const getLimiter = (pool = 0) => version.createRateLimiter(locksmith, 'api', { windowMs: windowsMs[pool] as number, maxWeight: 1_000 })
  const getShares = () => queryShares(locksmith, LOCK)
  return {
    locksmith,
    getLimiter,
    getShares,
    call: (weight: number, pool = 0) => getLimiter(pool).using({ weight }, getShares),
    /** Starts a call. Once it is pooled, resolves to a function that ends it with its actual weight. */
    start: (weight: number, pool = 0) =>
      new Promise<(actualWeight: number) => Promise<unknown>>((onStart, reject) => {
        const running: Promise<number> = getLimiter(pool).using({ weight, actualWeight: (result: number) => result }, async () => {
          await getShares()
          return new Promise<number>((end) => onStart((actualWeight) => Promise.all([end(actualWeight), running])))
        })
        running.catch(reject)
      }),
  }
}

/** Asserts that both versions list the same shares. Each pool is a list of `<slot> <label> <permits>`. */
async function expectPools(one: Caller, other: Caller, ...pools: string[][]): Promise<void> {
  const shares = await one.getShares()
  const describeShare = (share: LockInfo) => `${getSlot(share)} ${share.label} ${share.permits}`
  const startsMs = [...new Set(shares.map(getPoolStartMs))]
  expect(startsMs.map((startMs) => shares.filter((share) => getPoolStartMs(share) === startMs).map(describeShare))).toEqual(pools)
  // Time passes between the queries, but less than the timeout of a test.
  const near = (expectedMs = 0) => expect.toSatisfy((ms) => Math.abs(ms - expectedMs) < 60_000)
  expect(await other.getShares()).toEqual(
    shares.map((share) => ({ ...share, heldMs: near(share.heldMs), expiresInMs: near(share.expiresInMs) })),
  )
}

/** @param getOptions those of a store that is empty before each test */
export function testMixedPools(getOptions: GetOptions): void {
  describe.each(['released', 'current'])('share pools that the %s version has created', (creator) => {
    let windowsMs: number[]
    beforeEach(() => void (windowsMs = [600_000, 1_200_000].map(findWindowMs)))
    const loadReleased = () => ({
      ...requireRelease(V3_5_3, '.'),
      ...requireRelease(V3_5_3, 'rate-limit'),
      ...requireRelease(V3_5_3, 'store'),
    })
    const openWith = (isReleased: boolean) => (name: string) => {
      const version = isReleased ? loadReleased() : CURRENT
      return createCaller(version, { ...getOptions(version.createRecordStore), name }, windowsMs)
    }
    for (const define of [testShares, testRefunds]) define(openWith(creator === 'released'), openWith(creator !== 'released'))
  })
}

function testShares(openOne: Open, openOther: Open): void {
  test('both add to one pool, list the same shares, and use the whole limit', async () => {
    const [one, other] = [openOne('one'), openOther('other')]
    for (let round = 1; round <= 3; round++) {
      await one.call(100)
      await other.call(200)
      await expectPools(one, other, [`a one ${100 * round}`, `b other ${200 * round}`])
    }
    for (const { getLimiter } of [one, other]) expect(await getLimiter().tryUsing({ weight: 101 }, () => {})).toMatchObject({ ran: false })
    await Promise.all([one.call(50), other.call(50)])
    await expectPools(one, other, ['a one 350', 'b other 650'])
  })

  test('a process keeps its slot in a later pool, and with either version', async () => {
    const label = 'w;a1,"%1\n'
    const [one, other] = [openOne(label), openOther('other')]
    await one.call(1)
    await other.call(2)
    await other.call(4, 1)
    await one.call(8, 1)
    await openOther(label).call(16)
    await openOne('other').call(32, 1)
    await expectPools(one, other, [`a ${label} 17`, 'b other 2'], [`a ${label} 8`, 'b other 36'])
  })

  test('the processes without a slot have one share, and get their refunds', async () => {
    const slots = [...'abcdefghijklmnopqrst']
    for (const [index, slot] of slots.entries()) {
      const { call, locksmith } = (index % 2 === 0 ? openOne : openOther)(slot)
      await call(1)
      await locksmith.close()
    }
    const [one, other] = [openOne('one'), openOther('other')]
    for (const end of [await one.start(100), await other.start(200)]) await end(15)
    await expectPools(one, other, [...slots.map((slot) => `${slot} ${slot} 1`), 'u other processes 30'])
  })
}

function testRefunds(openOne: Open, openOther: Open): void {
  test('each refunds after the other has rewritten the pools', async () => {
    const [one, other] = [openOne('one'), openOther('other')]
    const [endFirst, endSecond, endLater] = [await one.start(100), await one.start(200), await one.start(50, 1)]
    const [endOther, endOtherLater] = [await other.start(400), await other.start(60, 1)]
    await endFirst(10)
    await endOther(40)
    await expectPools(one, other, ['a one 210', 'b other 40'], ['a one 50', 'b other 60'])
    await endLater(0)
    await expectPools(one, other, ['a one 210', 'b other 40'], ['b other 60'])
    await endOtherLater(0)
    await endSecond(20)
    await expectPools(one, other, ['a one 30', 'b other 40'])
  })

  test('concurrent calls and refunds lose no permit', async () => {
    const [one, other] = [openOne('one'), openOther('other')]
    for (const { call } of [one, other]) await call(1)
    const callOften = ({ getLimiter, getShares }: Caller) =>
      Array.from({ length: 10 }, () => getLimiter().using({ weight: 40, actualWeight: () => 3 }, getShares))
    await Promise.all([one, other].flatMap(callOften))
    await expectPools(one, other, ['a one 31', 'b other 31'])
  })

  test("forceRelease() of the other version's share voids its refund, and keeps the other shares and receipts", async () => {
    const [one, other] = [openOne('one'), openOther('other')]
    const [endReleased, endLater, endOther] = [await one.start(100), await one.start(200, 1), await other.start(400)]
    const [share] = await one.getShares()
    expect([await other.locksmith.forceRelease(LOCK, share), await one.locksmith.forceRelease(LOCK, share)]).toEqual([1, 0])
    await expectPools(one, other, ['b other 400'], ['a one 200'])
    await one.call(300)
    for (const end of [endReleased, endLater, endOther]) await end(5)
    await expectPools(one, other, ['a one 300', 'b other 5'], ['a one 5'])
  })
}
