import { afterEach, describe, expect, test } from 'vitest'
import type { HeldLock } from '../../src/index.js'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually } from '../support/util/until.js'

/** `halocksmith ls`, `show` and `release`, as users and scripts call them. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const makeLocksmith = useLocksmiths(redis)
const held: HeldLock[] = []
afterEach(() => void held.splice(0))

test('lists holders, waiters and durations', async () => {
  const locksmith = makeLocksmith({ name: 'worker 7' })
  held.push(await locksmith.acquire('orders:1', { metadata: { job: 'import' } }))
  await start(['run', 'orders:2', '--', 'sh', '-c', 'echo ready; exec sleep 300']).waitForOutput(/ready/)
  start(['run', 'orders:1', '--', 'true'])
  await waitForWaiters(locksmith, 'orders:1')

  const { out } = await call('ls')
  const lines = out.split('\n')
  expect(lines).toHaveLength(4)
  expect(lines[0]).toMatch(/^NAME +HOLDER +AGE +LEASE +WAITERS +SINCE$/)
  expect(lines[1]).toMatch(/^orders:1 +worker 7 \(\S+:\d+\) +\d+m?s +\d+s +1 +\d\d:\d\d:\d\d$/)
  expect(lines[2]).toMatch(/^orders:2 +\S+:\d+ +\d+m?s +\d+s +0 +\d\d:\d\d:\d\d$/)
  expect((await call('ls', 'orders:2')).out.split('\n')).toHaveLength(3)
  expect(await call('ls', 'nothing')).toEqual({
    code: 0,
    signal: null,
    out: expect.stringMatching(/^no locks starting with "nothing" in Redis .*\n$/),
    err: '',
  })

  // On a slow machine, the holder is old enough for a hint to follow the table.
  const [showOutput] = (await call('show', 'orders:1')).out.split('A holder that keeps its lease')
  expect(showOutput).toMatch(
    /^orders:1\nSTATE +PROCESS.*\nholds +worker 7 .*exclusive +\d{16} +\d\d:\d\d:\d\d +job=import\nwaits 1 +\S+:\d+ .*\n$/,
  )
  const { held: holders, pending } = JSON.parse((await call('show', '--json', 'orders:1')).out)
  expect(holders).toMatchObject([{ name: 'orders:1', label: 'worker 7', metadata: { job: 'import' } }])
  expect(pending).toMatchObject([{ name: 'orders:1', position: 1 }])
  expect(JSON.parse((await call('ls', '--json')).out).held).toHaveLength(2)
})

test('escapes terminal control characters in names, labels and metadata', async () => {
  const untrusted = '\u001b[2J\u001b]0;title\u0007red\u009b31m\r\n\u202eback\u2028'
  held.push(await makeLocksmith({ name: untrusted }).acquire(untrusted, { metadata: { [untrusted]: untrusted } }))
  const results = await Promise.all(
    [['ls'], ['show', untrusted], ['top'], ['ls', '--json'], ['run', '--wait', '10ms', untrusted, '--', 'true']].map((args) =>
      call(...args),
    ),
  )
  for (const { out, err } of results) {
    expect(out + err).toContain('\\u009b31m')
    // biome-ignore lint/suspicious/noControlCharactersInRegex: the test searches for control characters
    expect(out + err).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u2028\u202e]/)
  }
  expect(JSON.parse(results[3]!.out).held[0]).toMatchObject({ name: untrusted, label: untrusted, metadata: { [untrusted]: untrusted } })
  expect((await call('release', '--yes', untrusted)).out).not.toContain('\u001b')
})

test('exits cleanly when the reader closes the pipe early', async () => {
  const locksmith = makeLocksmith()
  held.push(...(await Promise.all(Array.from({ length: 2_000 }, (_, i) => locksmith.acquire(`a rather long name of a lock ${i}`)))))
  const { out, err, code } = await shell('set -o pipefail; halocksmith ls | head -1').exited
  expect({ out, err, code }).toEqual({ out: expect.stringMatching(/^NAME.*\n$/), err: '', code: 0 })
  // Long output is not truncated.
  expect((await shell('halocksmith ls | (sleep 0.5; wc -l)').exited).out.trim()).toBe('2001')
})

describe('release', () => {
  test('succeeds for a lock that is not held', async () => {
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: expect.stringMatching(/^x is not held in Redis .*\n$/) })
  })

  test('notifies the holder', async () => {
    const lock = await makeLocksmith({ ttlMs: 600_000 }).acquire('x')
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: 'released x from 1 holder\n' })
    await eventually(() => expect(lock.signal.aborted).toBe(true))
  })

  test('releases one of several holders by label or token, and leaves the others alone', async () => {
    // With a long lease, no renewal can stand in for the notification.
    const workers = ['first', 'second', 'second'].map((name) => makeLocksmith({ name, ttlMs: 600_000 }))
    const locks = await Promise.all(workers.map((worker) => worker.semaphore('x', 3).acquire()))
    const states = () => locks.map(({ signal }) => signal.aborted)
    const releaseHolder = (holder: string | number) => call('release', '--yes', '--holder', String(holder), 'x')
    const ambiguous = /^halocksmith: nothing was released: 2 holders match "second" in .*\. Pass a fencing token\. .* show --url \S+ x\n$/
    expect(await releaseHolder('second')).toMatchObject({ code: 1, err: expect.stringMatching(ambiguous) })
    expect(await releaseHolder('third')).toMatchObject({ code: 1, err: expect.stringMatching(/no holder matches "third"/) })
    expect(states()).toEqual([false, false, false])
    expect(await releaseHolder('first')).toMatchObject({ code: 0, out: 'released x from 1 holder\n' })
    await eventually(() => expect(states()).toEqual([true, false, false]))
    expect(await releaseHolder(locks[2]!.fencingToken)).toMatchObject({ code: 0 })
    await eventually(() => expect(states()).toEqual([true, false, true]))
  })

  test('with a token, spares the request that has got the lock by a local handoff', async () => {
    const worker = makeLocksmith({ ttlMs: 600_000 })
    const first = await worker.acquire('x')
    const second = worker.acquire('x')
    await first.release()
    const { fencingToken } = await second
    const result = await call('release', '--yes', '--holder', String(first.fencingToken), 'x')
    expect(result).toMatchObject({ code: 1, err: expect.stringContaining('nothing was released') })
    expect((await makeLocksmith().query({ name: 'x' })).held).toMatchObject([{ fencingToken }])
  })
})
