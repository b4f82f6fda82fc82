/** Tests that the current version continues from data that a released version has stored. The data is in `test/released/stored`. */

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { expect, test } from 'vitest'
import { guard } from '../../src/fence/index.js'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { createRecordStore } from '../../src/store/index.js'
import type { Keys, Step } from '../released/operations.mjs'
import type { Programs } from '../released/programs.mjs'
import { getSlot, queryShares } from './pool-shares.js'
import { type ReleasedVersion, requireRelease } from './released.js'
import { until } from './util/until.js'

const RELEASED_DIR = new URL('../released/', import.meta.url)
const STORED_DIR = new URL('stored/', RELEASED_DIR)
/** Longer than any retention. Other numbers of 13 digits are random. */
const TIME_RANGE_MS = 40 * 86_400_000
const KEEP_MS = 3_600_000
const RESULT = { at: new Date(5), ids: new Set([1n]) }
const LIMITS = { windowMs: KEEP_MS, maxCalls: 3, maxWeight: 100, concurrency: 2 }
const MERGED_LIMITS = { windowMs: KEEP_MS, maxCalls: 41, maxWeight: 1_000 }
const POOLED_LIMITS = { windowMs: KEEP_MS, maxWeight: 1_000 }
const IDEMPOTENT = { owner: 'run-3', idempotent: true, ttlMs: KEEP_MS }

/** A database that is empty at first. */
export interface RecordedDatabase<Data> {
  getOptions(createStore: typeof createRecordStore): LocksmithOptions
  /** Commits a transaction in which `work` runs. Absent if the store has no `guard()`. */
  transact?(work: (transaction: object) => Promise<void>): Promise<unknown>
  /** Makes every write lose, except for reservations. */
  loseWrites(): Promise<unknown>
  /** Resolves to undefined until the data has a reservation. */
  dump(): Promise<Data | undefined>
  load(data: Data): Promise<unknown>
}

interface RecordedOwners {
  readonly fencingToken: number
  readonly serialized: string
  /** Since 3.4.0: the token of an idempotent request. */
  readonly committedToken?: number
  /** Since 3.5.0: the shares of a limiter, as that version listed them. */
  readonly shares?: readonly string[]
}

/** What `test/released/make.mjs` has recorded of a version on Redis. */
interface RedisRecording extends ReleasedVersion {
  readonly operations: Readonly<Record<string, readonly Step[]>>
  readonly programs: Programs
  readonly v2: { readonly api: Keys; readonly protocol: Keys }
  readonly voters: readonly Keys[]
  readonly promoterChannel: string
}

export function readRedisRecording({ commit }: ReleasedVersion): RedisRecording {
  return { commit, ...JSON.parse(readFileSync(new URL(`${commit}.json`, RELEASED_DIR), 'utf8')) }
}

export function readAllRedisRecordings(): RedisRecording[] {
  return listCommits(RELEASED_DIR, '.json').map((commit) => readRedisRecording({ commit }))
}

function listCommits(dir: URL, suffix: string): string[] {
  return readdirSync(dir).flatMap((file) => (file.endsWith(suffix) ? file.slice(0, -suffix.length) : []))
}

/** Returns the versions that have a recording with this name, and the one that `HALOCKSMITH_RECORD` names. */
export function listRecorded(name: string): ReleasedVersion[] {
  const commits = new Set(listCommits(STORED_DIR, `.${name}.json`))
  if (process.env.HALOCKSMITH_RECORD) commits.add(process.env.HALOCKSMITH_RECORD)
  if (commits.size === 0) throw new Error(`test/released/stored has no recording "${name}"`)
  return Array.from(commits, (commit) => ({ commit }))
}

/**
 * Reads a recording, with its times moved as if it had just been made. If it is missing and `HALOCKSMITH_RECORD` names the commit, makes it
 * first. Only `record` may use the version's package.
 */
export async function getRecording<T>({ commit }: ReleasedVersion, name: string, record: () => Promise<T>): Promise<T> {
  const file = new URL(`${commit}.${name}.json`, STORED_DIR)
  if (process.env.HALOCKSMITH_RECORD === commit && !existsSync(file)) {
    const recording = JSON.stringify({ ...(await record()), recordedAtMs: Date.now() }, null, 2)
    writeFileSync(file, recording.replaceAll(`"${hostname()}\\`, '"host\\'), { flag: 'wx' })
  }
  const text = readFileSync(file, 'utf8')
  const { recordedAtMs } = JSON.parse(text)
  const ageMs = Date.now() - recordedAtMs
  const shift = (digits: string) => (Math.abs(Number(digits) - recordedAtMs) < TIME_RANGE_MS ? `${Number(digits) + ageMs}` : digits)
  // In the field `slots` on Redis, a time follows its slot, and is padded to 16 digits.
  return JSON.parse(text.replaceAll(/(?<=\D|[a-t]000)\d{13}(?!\d)/g, shift))
}

/** Declares a test for each recording with this name. */
export function testRecordedData<Data>(name: string, createDatabase: (release: ReleasedVersion) => Promise<RecordedDatabase<Data>>): void {
  test.each(listRecorded(name))('the current version continues from the recorded data of $commit', async (release) => {
    const recording = await getRecording(release, name, async () => record(release, await createDatabase(release)))
    const { data, serialized, fencingToken, owners } = recording
    const database = await createDatabase(release)
    await database.load(data)
    await using locksmith = createLocksmith(database.getOptions(createRecordStore))
    const commitGuarded = (lock: HeldLock) => database.transact?.((transaction) => guard(lock, transaction))
    expect(await locksmith.query({ prefix: 'held' })).toMatchObject({
      held: [{ name: 'held', fencingToken, metadata: { job: '7' } }],
      pending: [{ name: 'held', mode: 'shared' }],
    })
    expect(await locksmith.tryAcquire('held')).toBeNull()
    expect(await locksmith.once('result', () => 'never')).toEqual(RESULT)
    expect(await locksmith.forget('result', RESULT)).toBe(true)
    await locksmith.using('reserved', commitGuarded)

    const restored = await locksmith.restore(serialized)
    await commitGuarded(restored)
    expect(await restored.release()).toEqual({ released: true })
    expect((await locksmith.acquire('held')).fencingToken).toBeGreaterThan(fencingToken)
    // Versions before 3.3.0 have no owners.
    if (owners !== undefined) await continueFromOwners(locksmith, owners)
  })
}

/** Leaves a cached result, a guarded lock with a waiter, and a free lock that was guarded and is reserved. */
async function record<Data>(release: ReleasedVersion, database: RecordedDatabase<Data>) {
  const options = database.getOptions(requireRelease(release, 'store').createRecordStore)
  await using locksmith = requireRelease(release, '.').createLocksmith(options)
  const commitGuarded = (lock: HeldLock) => database.transact?.((transaction) => requireRelease(release, 'fence').guard(lock, transaction))
  const owners = await recordOwners(release, locksmith, options)
  await locksmith.once('result', { keepMs: KEEP_MS }, () => RESULT)
  // The second grant writes to the guard record.
  for (let i = 0; i < 2; i++) await locksmith.using('reserved', commitGuarded)
  const lock = await locksmith.acquire('held', { ttlMs: KEEP_MS, metadata: { job: '7' } })
  await commitGuarded(lock)
  const serialized = lock.serialize()
  // Closing the locksmith rejects both requests.
  void Promise.allSettled([locksmith.readWriteLock('held').read.acquire({ ttlMs: 1_000 })])
  await until(async () => (await locksmith.query()).pending.length === 1)
  await database.loseWrites()
  void Promise.allSettled([locksmith.acquire('reserved')])
  return { data: (await until(() => database.dump())) as Data, serialized, fencingToken: lock.fencingToken, owners }
}

/**
 * Leaves two locks with an owner, of which one is serialized, an idempotent request, and rate limiters in each of their states.
 *
 * @param options those of `locksmith`, for further processes
 */
export async function recordOwners(release: ReleasedVersion, locksmith: Locksmith, options: LocksmithOptions): Promise<RecordedOwners> {
  const { fencingToken } = await locksmith.acquire('cart', { owner: 'run-1', ttlMs: KEEP_MS, metadata: { step: 'one' } })
  const serialized = (await locksmith.semaphore('seats', 3).acquire({ owner: 'run-2', permits: 2, ttlMs: KEEP_MS })).serialize()
  const limiter = requireRelease(release, 'rate-limit').createRateLimiter(locksmith, 'api', LIMITS)
  for (const weight of [30, 50]) await limiter.using({ weight }, () => {})
  await until(async () => (await locksmith.query({ name: 'api:queue' })).held.length === 0)
  await recordMergesAndPause(release, locksmith)
  const shares = await recordPools(release, locksmith, options)
  return { fencingToken, serialized, committedToken: (await locksmith.acquire(['order', 'stock'], IDEMPOTENT)).fencingToken, shares }
}

/** Leaves pools that expire an hour apart, with 600 permits of more processes than there are slots, and the receipts of two running calls. */
async function recordPools(release: ReleasedVersion, locksmith: Locksmith, options: LocksmithOptions): Promise<string[]> {
  const create = requireRelease(release, 'rate-limit').createRateLimiter
  async function callAndClose(name: string, weight: number, windowMs = KEEP_MS): Promise<void> {
    await using caller = requireRelease(release, '.').createLocksmith({ ...options, name })
    await create(caller, 'pooled', { ...POOLED_LIMITS, windowMs }).using({ weight }, () => {})
  }
  const { using } = create(locksmith, 'pooled', POOLED_LIMITS)
  for (const weight of [100, 200])
    await new Promise((onStart, reject) => using({ weight, actualWeight: () => 0 }, () => new Promise(() => onStart(weight))).catch(reject))
  await queryShares(locksmith, 'pooled:weight')
  for (let number = 1; number <= 21; number++) await callAndClose(`web-${number}`, number)
  await callAndClose('web-1', 69, 2 * KEEP_MS)
  return describeShares(locksmith)
}

async function describeShares(locksmith: Locksmith): Promise<string[]> {
  const shares = await queryShares(locksmith, 'pooled:weight')
  const getHours = (ms = 0) => Math.round(ms / KEEP_MS)
  return shares.map((share) => `${getSlot(share)} ${share.label ?? '-'}: ${share.permits} for ${getHours(share.expiresInMs)} h`).sort()
}

/** Leaves a limiter with merged and corrected permits, and a paused one. */
async function recordMergesAndPause(release: ReleasedVersion, locksmith: Locksmith): Promise<void> {
  const create = requireRelease(release, 'rate-limit').createRateLimiter
  const { using } = create(locksmith, 'merged', MERGED_LIMITS)
  await Promise.all(Array.from({ length: 40 }, () => using({ weight: 10, actualWeight: () => 4 }, () => {})))
  await until(async () => (await locksmith.query({ name: 'merged:calls' })).held.some(({ permits }) => permits > 1))
  await until(async () => (await locksmith.query({ name: 'merged:queue' })).held.length === 0)
  await create(locksmith, 'paused', LIMITS).pause(KEEP_MS)
}

/** Asserts that a locksmith of the current version can use what {@link recordOwners} has left. */
export async function continueFromOwners(locksmith: Locksmith, owners: RecordedOwners): Promise<void> {
  const { fencingToken, serialized, committedToken, shares } = owners
  expect((await locksmith.query({ name: 'cart' })).held).toMatchObject([{ owner: 'run-1', fencingToken, metadata: { step: 'one' } }])
  expect(await locksmith.tryAcquire('cart')).toBeNull()
  const cart = await locksmith.restore({ name: 'cart', owner: 'run-1' })
  expect(cart.fencingToken).toBe(fencingToken)
  expect(await cart.release()).toEqual({ released: true })

  const seats = await locksmith.restore(serialized)
  expect((await locksmith.query({ name: 'seats' })).held).toMatchObject([{ owner: 'run-2', permits: 2, limit: 3 }])
  expect(await seats.release()).toEqual({ released: true })

  const permit = { rateLimiter: 'api', limit: LIMITS.maxCalls }
  const permits = shares === undefined ? [permit, permit] : [{ ...permit, permits: 2 }]
  expect((await locksmith.query({ name: 'api:calls' })).held).toMatchObject(permits)
  const limiter = createRateLimiter(locksmith, 'api', LIMITS)
  // The first call exceeds the weight, and the last one the number of calls.
  const results = []
  for (const weight of [21, 20, 0]) results.push(await limiter.tryUsing({ weight }, () => {}))
  expect(results).toMatchObject([{ ran: false }, { ran: true }, { ran: false }])
  if (committedToken === undefined) return

  await continueFromMergesAndPause(locksmith)
  const repeated = await locksmith.acquire(['order', 'stock'], { ...IDEMPOTENT, waitMs: 0 })
  expect(repeated.fencingToken).toBe(committedToken)
  expect(await repeated.release()).toEqual({ released: true })
  if (shares !== undefined) await continueFromPools(locksmith, shares)
}

async function continueFromPools(locksmith: Locksmith, shares: readonly string[]): Promise<void> {
  expect(await describeShares(locksmith)).toEqual(shares)
  const { using, tryUsing, status } = createRateLimiter(locksmith, 'pooled', POOLED_LIMITS)
  expect(await tryUsing({ weight: 401 }, () => {})).toMatchObject({ ran: false })
  // All slots are taken, so this call joins the other processes, and its refund leaves the shares as they were.
  await using({ weight: 400, actualWeight: () => 0 }, async () => {
    const held = await queryShares(locksmith, 'pooled:weight')
    expect(held.filter(({ permits }) => permits >= 400).map(getSlot)).toEqual(['u'])
  })
  expect(await describeShares(locksmith)).toEqual(shares)

  const share = (await queryShares(locksmith, 'pooled:weight')).find(({ label }) => label === 'web-7')
  expect(await locksmith.forceRelease('pooled:weight', share)).toBe(1)
  expect(await describeShares(locksmith)).toEqual(shares.filter((text) => !text.includes('web-7')))
  expect(await status()).toMatchObject({ weight: 593 })
}

async function continueFromMergesAndPause(locksmith: Locksmith): Promise<void> {
  const merged = createRateLimiter(locksmith, 'merged', MERGED_LIMITS)
  expect(await merged.status()).toMatchObject({ calls: 40, weight: 160 })
  expect([await merged.tryUsing(() => {}), await merged.tryUsing(() => {})]).toMatchObject([{ ran: true }, { ran: false }])

  const paused = createRateLimiter(locksmith, 'paused', LIMITS)
  expect(await paused.status()).toMatchObject({ calls: 0, weight: 0 })
  expect(await paused.tryUsing(() => {})).toEqual({ ran: false, retryAfterMs: expect.toSatisfy((ms) => ms > 0.9 * KEEP_MS) })
}
