/** Tests that the current version continues from data that a released version has stored. The data is in `test/released/stored`. */

import { readFileSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { expect, test } from 'vitest'
import { guard } from '../../src/fence/index.js'
import { createLocksmith, type HeldLock, type LocksmithOptions } from '../../src/index.js'
import { createRecordStore } from '../../src/store/index.js'
import { type ReleasedVersion, requireRelease } from './released.js'
import { until } from './util/until.js'

/** Longer than any retention. Other numbers of 13 digits are random. */
const TIME_RANGE_MS = 40 * 86_400_000
const KEEP_MS = 3_600_000
const RESULT = { at: new Date(5), ids: new Set([1n]) }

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

/**
 * Reads a recording, with its times moved as if it had just been made. If `HALOCKSMITH_RECORD` names the commit, makes it first. That
 * never overwrites a file.
 */
export async function getRecording<T>({ commit }: ReleasedVersion, name: string, record: () => Promise<T>): Promise<T> {
  const file = new URL(`../released/stored/${commit}.${name}.json`, import.meta.url)
  if (process.env.HALOCKSMITH_RECORD === commit) {
    const recording = JSON.stringify({ ...(await record()), recordedAtMs: Date.now() }, null, 2)
    writeFileSync(file, recording.replaceAll(`"${hostname()}\\`, '"host\\'), { flag: 'wx' })
  }
  const text = readFileSync(file, 'utf8')
  const { recordedAtMs } = JSON.parse(text)
  const ageMs = Date.now() - recordedAtMs
  const shift = (digits: string) => (Math.abs(Number(digits) - recordedAtMs) < TIME_RANGE_MS ? `${Number(digits) + ageMs}` : digits)
  return JSON.parse(text.replaceAll(/(?<!\d)\d{13}(?!\d)/g, shift))
}

export function testRecordedData<Data>(
  release: ReleasedVersion,
  name: string,
  createDatabase: () => Promise<RecordedDatabase<Data>>,
): void {
  test('the current version continues from the recorded data', async () => {
    const { data, serialized, fencingToken } = await getRecording(release, name, async () => record(release, await createDatabase()))
    const database = await createDatabase()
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
  })
}

/** Leaves a cached result, a guarded lock with a waiter, and a free lock that was guarded and is reserved. */
async function record<Data>(release: ReleasedVersion, database: RecordedDatabase<Data>) {
  const options = database.getOptions(requireRelease(release, 'store').createRecordStore)
  await using locksmith = requireRelease(release, '.').createLocksmith(options)
  const commitGuarded = (lock: HeldLock) => database.transact?.((transaction) => requireRelease(release, 'fence').guard(lock, transaction))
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
  return { data: (await until(() => database.dump())) as Data, serialized, fencingToken: lock.fencingToken }
}
