import { describe, expect, test } from 'vitest'
import { sha1 } from '../../../src/store/redis/protocol/messages.js'
import { HANDOFF_TOKENS, SPARE_TOKENS } from '../../../src/store/store.js'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'
import { until } from '../../support/util/until.js'

/** The lease of a pushed grant, and the token after a holder was removed. All operations of one call see the same time. */

const redis = useRedis()
const call = createScriptRunner(redis)
const readField = async (field: string): Promise<number> => Number(await redis.command('HGET', STATE_KEY, field))
const getToken = (reply: unknown): number => Number(/^1 (\d+) /.exec(String(reply))?.[1])

async function createVoterRunner(): Promise<typeof call> {
  const [, runId = ''] = /run_id:(\w+)/.exec(await redis.command('INFO', 'server')) ?? []
  await redis.command('HSET', 'p:voter', 'until', 0, 'run', runId)
  const callVoter = createScriptRunner(redis, { voterKey: 'p:voter' })
  const proposedUs = Date.now() * 1_000
  return (...operations) => callVoter(...operations.map((operation) => `${proposedUs} ${operation}`))
}

async function moveLastRequest(offsetMs: number): Promise<void> {
  const record: string = await redis.command('HGET', `${STATE_KEY}:waiters`, 'w.1')
  const moved = record.replace(/\b\d{13}\b/, (seenMs) => `${Number(seenMs) + offsetMs}`)
  await redis.command('HSET', `${STATE_KEY}:waiters`, 'w.1', moved)
}

describe.each(['x', 'c'] as const)('a pushed grant of mode %s', (mode) => {
  const enqueue = (wake: string) => [acquireOperation('h.1'), acquireOperation('w.1', { mode, wake })]

  async function expectLease(leaseMs: number, release: () => Promise<unknown>): Promise<void> {
    const messages: string[] = []
    await (await redis.connect()).subscribe(`p:inbox:${sha1('w')}`, (message) => messages.push(message))
    await release()
    const message = await until(() => messages[0], { description: 'the grant is pushed' })
    expect([Number(message.split(' ')[4]), await readField('span')]).toEqual([leaseMs, leaseMs])
  }

  test('has the full lease if the waiter is connected and has just sent a request', () =>
    expectLease(60_000, () => call(...enqueue('p'), 'L h.1 0 0 0')))

  test('removes the waiter from the queue', async () => {
    await expectLease(60_000, () => call(...enqueue('p'), 'L h.1 0 0 0'))
    expect(await redis.command('EXISTS', `${STATE_KEY}:queue`, `${STATE_KEY}:waiters`)).toBe(0)
  })

  test.each([
    [2_499, 2],
    [2_500, 1],
  ])('of %i ms causes %i notifications: the next waiter must learn of a lease that ends before its poll', async (ttlMs, publish) => {
    await (await redis.connect()).subscribe(`p:inbox:${sha1('w')}`, () => {})
    await call(acquireOperation('h.1'), acquireOperation('w.1', { mode, wake: 'p', ttlMs }), acquireOperation('w.2', { wake: 'p' }))
    expect((await redis.countCommands(() => call('L h.1 0 0 0'))).calls).toMatchObject({ publish })
  })

  test('has the claim window if the receivers cannot be counted', () => expectLease(5_000, () => call(...enqueue('c'), 'L h.1 0 0 0')))

  test('has the claim window on a quorum', () =>
    expectLease(5_000, async () => (await createVoterRunner())(...enqueue('p'), 'L h.1 0 0 0')))

  test.each([
    ['250 ms old', -250],
    ['from before the clock was set back', 600_000],
  ])('has the claim window if the last request is %s', async (_, offsetMs) => {
    await call(...enqueue('p'))
    await moveLastRequest(offsetMs)
    await expectLease(5_000, () => call('L h.1 0 0 0'))
  })

  test('has the full lease after an old request if the same process releases the lock', async () => {
    await call(acquireOperation('w.0'), acquireOperation('w.1', { mode, wake: 'p' }))
    await moveLastRequest(-250)
    await expectLease(60_000, () => call('L w.0 0 0 0'))
  })
})

describe.each(['queue', 'setnx'] as const)('with protocol %s, the next grant skips the tokens of an exclusive holder', (protocol) => {
  const run = createScriptRunner(redis, { protocol, oldPrefix: 'p:' })

  test.each(['F', 'F h.1'])('that is force-released by "%s"', async (operation) => {
    const [first, , next] = await run(acquireOperation('h.1'), operation, acquireOperation('n.1'))
    expect(getToken(next)).toBeGreaterThan(getToken(first) + HANDOFF_TOKENS)
  })

  test.each([
    ['the next claim', [], run],
    ['its own late release', ['L h.1 0 0 0'], run],
    ['its own late release, before a claim of the default protocol', ['L h.1 0 0 0'], createScriptRunner(redis, { oldPrefix: 'p:' })],
  ])('whose expiry after the clock was set back is found by %s', async (_, operations, runNext) => {
    await run(acquireOperation('o.1'), `L o.1 0 0 ${(Date.now() + 600_000) * 1_000}`)
    const [first] = await run(acquireOperation('h.1'))
    await redis.command('HSET', STATE_KEY, 'ends', 1)
    const replies = await runNext(...operations, acquireOperation('n.1'))
    expect(getToken(replies.at(-1))).toBeGreaterThan(getToken(first) + HANDOFF_TOKENS)
  })
})

test.each([
  ['just under an hour', 3_590_000],
  ['two hours', 7_200_000],
])('if the clock was set back by %s, the key outlasts any lease that sets no TTL when the clock reaches the token', async (_, leadMs) => {
  const tokenMs = Date.now() + leadMs
  const expectSufficientTtl = async () => expect((await redis.command('PTTL', STATE_KEY)) + Date.now()).toBeGreaterThan(tokenMs + 110_000)

  await call(acquireOperation('o.1', { ttlMs: 1_000 }), `L o.1 0 0 ${tokenMs * 1_000}`)
  await expectSufficientTtl()
  await call(acquireOperation('h.1', { ttlMs: 1_000 }), 'L h.1 0 0 0')
  await expectSufficientTtl()
})

test('a steal skips the tokens of an exclusive holder', async () => {
  const [first, next] = await call(acquireOperation('h.1'), acquireOperation('n.1').replace('A', 'S'))
  expect(getToken(next)).toBeGreaterThan(getToken(first) + HANDOFF_TOKENS)
})

test('a quorum node skips the spare tokens of a force-released holder', async () => {
  const [first, , next] = await (await createVoterRunner())(acquireOperation('h.1'), 'F', acquireOperation('n.1'))
  expect(getToken(next)).toBe(getToken(first) + SPARE_TOKENS + 1)
})

test.each([
  [2_499, 2],
  [2_500, 0],
])('a lease of %i ms causes %i notifications if the first waiter leaves: the second must learn of a short one', async (leaseMs, count) => {
  await (await redis.connect()).subscribe(`p:inbox:${sha1('w')}`, () => {})
  await call(acquireOperation('h.1'), acquireOperation('w.1', { wake: 'p' }), acquireOperation('w.2', { wake: 'p' }))
  const { calls } = await redis.countCommands(() => call(`L h.1 ${leaseMs - 1} 0 0`, 'L w.1 0 1 0'))
  expect(calls.publish ?? 0).toBe(count)
})
