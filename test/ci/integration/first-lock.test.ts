import { expect, onTestFinished, test } from 'vitest'
import { isCommon, LIBRARIES } from '../../support/clients/libraries.js'
import { useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** The first lock of a locksmith takes few requests: it is had before messages are heard, and nothing is missed by that. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

test('a lock that is taken away before its holder hears messages is soon known to be lost', async () => {
  const [holder, operator] = [makeLocksmith(), makeLocksmith()]
  await operator.using('warm-up', () => {})
  const lock = await holder.acquire('k', { ttlMs: 600_000 })
  expect(await operator.forceRelease('k')).toBe(1)
  await until(() => lock.signal.aborted, { what: 'the holder is told' })
})

test('so is one that is taken away while the server takes long to confirm the subscription', async () => {
  const proxy = await startProxy(redis)
  let confirm = () => {}
  const subscribing = proxy.onCommand('SUBSCRIBE', () => new Promise((resolve) => (confirm = () => resolve('pass'))))
  const [holder, operator] = [makeLocksmith({ nodes: [proxy.port] }), makeLocksmith()]
  const lock = await holder.acquire('k', { ttlMs: 600_000 })
  await subscribing.hit()
  const looks = proxy.onCommand('EVALSHA', 'pass')
  // It goes on without messages after a second, and looks at its locks.
  await looks.hit()
  expect(await operator.forceRelease('k')).toBe(1)
  confirm()
  await until(() => lock.signal.aborted, { what: 'the holder is told' })
})

test('a first claim that has to wait is woken by a message', async () => {
  const [holder, waiter] = [makeLocksmith(), makeLocksmith()]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await waitersOf(holder, 'k')
  const { calls } = await redis.countCommands(async () => {
    await lock.release()
    await waiting
  })
  expect(calls.publish).toBe(1)
})

test('it joins the queue only when messages arrive, which show the server that it lives', async () => {
  const proxy = await startProxy(redis)
  let confirm = () => {}
  const subscribing = proxy.onCommand('SUBSCRIBE', () => new Promise((resolve) => (confirm = () => resolve('pass'))))
  const [holder, waiter] = [makeLocksmith(), makeLocksmith({ nodes: [proxy.port] })]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await subscribing.hit()
  expect((await holder.query({ name: 'k' })).pending).toEqual([])
  confirm()
  await waitersOf(holder, 'k')
  await lock.release()
  await waiting
})

const CALLERS = LIBRARIES.filter((library) => library.of !== undefined && isCommon(library))

test.for(CALLERS)('$name: a new locksmith sends the script only to a server that lacks it', async ({ connect }) => {
  const proxy = await startProxy(redis)
  const texts = proxy.onCommand(({ name, args }) => name === 'EVAL' && args.some((arg) => arg.startsWith('A ')), 'pass')
  const firstLock = async () => {
    const { raw, dispose } = await connect(proxy.port)
    onTestFinished(dispose)
    await makeLocksmith({ client: raw as object }).using('k', () => {})
  }
  await redis.command('SCRIPT', 'FLUSH')
  await firstLock()
  expect(texts.hits).toBe(1)
  await firstLock()
  expect(texts.hits).toBe(1)
})
