import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { getRejection, useLocksmiths } from '../support/locksmiths.js'
import { LEASE_MS, RENEWAL_DUE_MS, skipAhead } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

// Failures injected into a TestStore must look like real server failures to the application. The same scenario runs on both.

const redis = useRedis()
const createRedisLocksmith = useLocksmiths(redis)

/** A locksmith and the failures to inject: through the controls of a TestStore, or by causing them on a real server. */
interface Fixture {
  readonly locksmith: Locksmith
  lose(name: string, lock: HeldLock): Promise<unknown>
  disconnect(lock: HeldLock): Promise<unknown>
}

const CHANNELS = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost', 'warning'].map((event) => `halocksmith:${event}`)

/** Runs the scenario and returns everything that an application could observe, except ids, tokens and times. */
async function runScenario({ locksmith, lose, disconnect }: Fixture): Promise<unknown[]> {
  const observations: unknown[] = []
  const listener = (message: any, channel: string | symbol) => void observations.push([channel, message.name, message.error?.code])
  for (const channel of CHANNELS) subscribe(channel, listener)
  const record = ({ name, state, signal }: HeldLock) => observations.push([name, state, signal.reason?.code, signal.reason?.message])
  try {
    const forced = await locksmith.acquire('taken', { ttlMs: LEASE_MS })
    forced.signal.addEventListener('abort', () => record(forced))
    await lose('taken', forced)
    observations.push(await forced.release(), await getRejection(forced.extend()).then(({ message }) => message))

    const disconnected = await locksmith.acquire('cut', { ttlMs: LEASE_MS })
    disconnected.signal.addEventListener('abort', () => record(disconnected))
    await disconnect(disconnected)
    record(disconnected)
    observations.push(
      await getRejection(locksmith.tryAcquire('other')).then(({ name, code, key }) => ({ name, code, key })),
      await disconnected.release(),
    )
    return observations
  } finally {
    for (const channel of CHANNELS) unsubscribe(channel, listener)
  }
}

test('a TestStore with injected failures behaves like a failing server', async () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const simulated = await runScenario({
    locksmith: createLocksmith({ store }),
    lose: (name) => store.loseLock(name),
    disconnect: () => store.disconnect().then(() => clock.advance(LEASE_MS)),
  })

  const operator = createRedisLocksmith()
  const waitForLoss = (lock: HeldLock) => until(() => lock.signal.aborted, { description: 'the loss is detected' })
  const real = await runScenario({
    locksmith: createRedisLocksmith(),
    lose: (name, lock) => operator.forceRelease(name).then(() => waitForLoss(lock)),
    async disconnect(lock) {
      await redis.server.kill()
      await skipAhead(RENEWAL_DUE_MS)
      await until(() => lock.state === 'unknown', { description: 'a renewal has failed' })
      await skipAhead(lock.remainingMs)
      await waitForLoss(lock)
    },
  })
  await redis.server.start()

  expect(simulated).toEqual(real)
  expect(simulated).toContainEqual(['taken', 'lost', 'LOCK_LOST', 'Lock "taken" was lost: the store no longer has it'])
})
