import { expect, onTestFinished, test } from 'vitest'
import { isInDefaultSuite, LIBRARIES } from '../../support/clients/libraries.js'
import { useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { type ProxiedCommand, startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/**
 * A locksmith's first acquire takes few round trips: it completes before the subscription is active, and misses no notification because of
 * that.
 */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const subscribesToInbox = ({ name, args }: ProxiedCommand) => name === 'SUBSCRIBE' && args.some((arg) => arg.includes('inbox:'))

test("promptly detects a force release that precedes the holder's subscription", async () => {
  const [holder, operator] = [makeLocksmith(), makeLocksmith()]
  await operator.using('warm-up', () => {})
  const lock = await holder.acquire('k', { ttlMs: 600_000 })
  expect(await operator.forceRelease('k')).toBe(1)
  await until(() => lock.signal.aborted, { description: "the holder's signal aborts" })
})

test('detects a force release while the server is slow to confirm the subscription', async () => {
  const proxy = await startProxy(redis)
  let confirm = () => {}
  const subscribing = proxy.onCommand(subscribesToInbox, () => new Promise((resolve) => (confirm = () => resolve('pass'))))
  const [holder, operator] = [makeLocksmith({ nodes: [proxy.port] }), makeLocksmith()]
  const lock = await holder.acquire('k', { ttlMs: 600_000 })
  await subscribing.hit()
  const verifications = proxy.onCommand('EVALSHA', 'pass')
  // After one second the locksmith continues without a subscription and verifies its locks.
  await verifications.hit()
  expect(await operator.forceRelease('k')).toBe(1)
  confirm()
  await until(() => lock.signal.aborted, { description: "the holder's signal aborts" })
})

test('wakes a first claim that has to wait with a notification', async () => {
  const [holder, waiter] = [makeLocksmith(), makeLocksmith()]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await waitForWaiters(holder, 'k')
  const { calls } = await redis.countCommands(async () => {
    await lock.release()
    await waiting
  })
  expect(calls.publish).toBe(1)
})

test('joins the queue only after subscribing, because the server uses the subscription to check liveness', async () => {
  const proxy = await startProxy(redis)
  let confirm = () => {}
  const subscribing = proxy.onCommand(subscribesToInbox, () => new Promise((resolve) => (confirm = () => resolve('pass'))))
  const [holder, waiter] = [makeLocksmith(), makeLocksmith({ nodes: [proxy.port] })]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await subscribing.hit()
  expect((await holder.query({ name: 'k' })).pending).toEqual([])
  confirm()
  await waitForWaiters(holder, 'k')
  await lock.release()
  await waiting
})

const EXTERNAL_CLIENTS = LIBRARIES.filter((library) => library.clientId !== undefined && isInDefaultSuite(library))

test.for(EXTERNAL_CLIENTS)('$name: a new locksmith sends the script source only if the server has not cached it', async ({ connect }) => {
  const proxy = await startProxy(redis)
  const evalCalls = proxy.onCommand(({ name, args }) => name === 'EVAL' && args.some((arg) => arg.startsWith('A ')), 'pass')
  const firstLock = async () => {
    const { raw, dispose } = await connect(proxy.port)
    onTestFinished(dispose)
    await makeLocksmith({ client: raw as object }).using('k', () => {})
  }
  await redis.command('SCRIPT', 'FLUSH')
  await firstLock()
  expect(evalCalls.hits).toBe(1)
  await firstLock()
  expect(evalCalls.hits).toBe(1)
})
