// Runs the examples of the task pages on locks, and checks the results and failures that those pages state.

import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { getRejection } from '../support/locksmiths.js'

const root = fileURLToPath(new URL('../..', import.meta.url))

/** Runs an example on a new SQLite store, and returns the lines that it printed. */
async function runExample(page: string, heading: string, replacements: Record<string, string> = {}): Promise<string[]> {
  const code = getGuideExample(page, heading, { "'file:.locks'": JSON.stringify(`file:${createTempDir()}`), ...replacements })
  const env = { ...process.env, FORCE_COLOR: '0' }
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', code], { cwd: root, env })
  return stdout.trimEnd().split('\n')
}

/** Returns two instances on one store, which act as two processes. */
function createProcesses() {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const locksmith = createLocksmith({ store })
  const other = createLocksmith({ store })
  onTestFinished(async () => {
    await Promise.all([locksmith.close(), other.close(), clock.advance(10_000)])
  })
  return { clock, store, locksmith, other }
}

describe('the examples', () => {
  test('the last lamp is sold once', async () => {
    expect(await runExample('locks', 'Protecting a resource')).toEqual(["[ 'ordered', 'sold out' ]"])
  })

  test('opposite transfers both finish', async () => {
    expect(await runExample('multiple-locks', 'Locking two accounts')).toEqual(['{ ann: 110, bob: 90 }'])
  })

  test('a full queue refuses the eleventh caller', async () => {
    const output = await runExample('semaphores', 'Limiting the length of a queue', {
      // The first caller keeps the lock until one has been refused.
      'async function': 'let refuse\nconst refused = new Promise((resolve) => (refuse = resolve))\nasync function',
      'delay(50)': 'refused',
      'return ran': 'if (!ran) refuse()\n  return ran',
    })
    expect(output.join().match(/\d+/g)?.sort()).toEqual([...Array(10).fill('200'), '503'])
  })

  test('downgrade() admits a reader, but not a writer', async () => {
    const attempts = 'console.log((await index.read.tryUsing(() => {})).ran, (await index.write.tryUsing(() => {})).ran)'
    const replacements = { "console.log('rebuilding the index')": attempts, "console.log('exporting the new index')": attempts }
    expect(await runExample('read-write-locks', 'From writing to reading', replacements)).toEqual(['false false', 'true false'])
  })

  test('a batch that outlasts the lease ends the import', async () => {
    const run = runExample('extending-a-lease', 'Extending after each batch', { '10_000': '500', 'delay(100': 'delay(600_000' })
    await expect(run).rejects.toMatchObject({ stdout: '', stderr: expect.stringContaining('LOCK_LOST') })
  })

  test('query() describes the holder', async () => {
    expect(await runExample('inspecting-locks', 'Holders and waiters')).toEqual([
      expect.stringMatching(/^invoice:42: held for \d+ ms by billing \(.+:\d+\), job reminder$/),
      '0 waiting',
    ])
  })

  test.for([
    ['removes a stuck holder', '-1', ['found 1 stuck holders', '0']],
    ['leaves a recent holder', '3_600_000', ['found 0 stuck holders', '1']],
  ] as const)('forceRelease() %s', async ([, thresholdMs, expected]) => {
    const output = await runExample('inspecting-locks', 'Releasing a stuck lock', {
      'const { held }': "await locksmith.acquire('report')\nconst { held }",
      '3_600_000': thresholdMs,
      'await locksmith.close()': 'console.log((await locksmith.query()).held.length)\nawait locksmith.close()',
    })
    expect(output).toEqual(expected)
  })
})

describe('the failures', () => {
  test('a request for several names keeps the first while it waits, and releases it after a timeout', async () => {
    const { clock, locksmith, other } = createProcesses()
    const getHeldNames = async () => (await other.query()).held.map(({ name }) => name).sort()
    await other.acquire('b')
    const error = getRejection(locksmith.acquire(['b', 'a'], { waitMs: 5_000 }))
    await clock.advance(1_000)
    expect(await getHeldNames()).toEqual(['a', 'b'])
    await clock.advance(5_000)
    expect(await error).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await getHeldNames()).toEqual(['b'])
  })

  test('the loss of one name aborts a lock on several names', async () => {
    const { store, locksmith } = createProcesses()
    const lock = await locksmith.acquire(['a', 'b'])
    await store.loseLock('b')
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST' })
  })

  test('extend() does not get an expired lock back', async () => {
    const { clock, locksmith } = createProcesses()
    const lock = await locksmith.acquire('import', { ttlMs: 10_000, autoExtend: false })
    await clock.advance(10_000)
    await expect(lock.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  test('automatic renewal does not shorten an extended lease', async () => {
    const { clock, locksmith, other } = createProcesses()
    const lock = await locksmith.acquire('backup')
    await lock.extend(600_000)
    await clock.advance(60_000)
    expect((await other.query({ name: 'backup' })).held[0]?.expiresInMs).toBeGreaterThan(530_000)
    await lock.release()
  })

  test('once() waits for an unreachable store, although the result is cached', async () => {
    const { clock, store, locksmith } = createProcesses()
    const getToken = () => locksmith.once('api-token', { keepMs: 60_000, waitMs: 1_000 }, () => 'token')
    await getToken()
    await store.disconnect()
    const error = getRejection(getToken())
    await clock.advance(5_000)
    expect(await error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test('tryUsing() rejects if the store is unreachable', async () => {
    const { store, locksmith } = createProcesses()
    await store.disconnect()
    await expect(locksmith.tryUsing('report:7', () => {})).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })
})

test.for([
  ['returns', 'at once'],
  ['aborts the signal option', 'when the callback has stopped'],
  ['releases its lock', 'at once'],
] as const)('a leader that %s is replaced %s', async ([step, time]) => {
  const { clock, locksmith, other } = createProcesses()
  const controller = new AbortController()
  const work = new AbortController()
  const leading = locksmith.lead('leader', { signal: controller.signal }, async (lock) => {
    if (step === 'returns') return
    if (step === 'releases its lock') await lock.release()
    else controller.abort()
    expect(lock.signal.aborted).toBe(true)
    await once(work.signal, 'abort')
  })
  await clock.advance(1_000)
  expect((await other.tryUsing('leader', () => {})).ran).toBe(time === 'at once')
  work.abort()
  await leading

  let hasLedAgain = false
  await locksmith.lead('leader', () => void (hasLedAgain = true))
  expect(hasLedAgain).toBe(true)
})
