import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { errorOf, useLocksmiths } from '../support/locksmiths.js'
import { LEASE_MS, RENEWAL_DUE_MS, skipAhead } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

// What a program sees when a test tells its store to fail is what it sees of a server: the same story is played on both.

const redis = useRedis()
const locksmiths = useLocksmiths(redis)

/** Who tells it, and what happens: on a TestStore by its controls, on a server by what they stand for. */
interface Stage {
  readonly locksmith: Locksmith
  lose(name: string, lock: HeldLock): Promise<unknown>
  goDown(lock: HeldLock): Promise<unknown>
}

const CHANNELS = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost', 'warning'].map((event) => `halocksmith:${event}`)

/** Everything that a program could tell two stages by, but for ids, tokens and times. */
async function play({ locksmith, lose, goDown }: Stage): Promise<unknown[]> {
  const seen: unknown[] = []
  const listener = (message: any, channel: string | symbol) => void seen.push([channel, message.name, message.error?.code])
  for (const channel of CHANNELS) subscribe(channel, listener)
  const note = ({ name, state, signal }: HeldLock) => seen.push([name, state, signal.reason?.code, signal.reason?.message])
  try {
    const taken = await locksmith.acquire('taken', { ttlMs: LEASE_MS })
    taken.signal.addEventListener('abort', () => note(taken))
    await lose('taken', taken)
    seen.push(await taken.release(), await errorOf(taken.extend()).then(({ message }) => message))

    const cut = await locksmith.acquire('cut', { ttlMs: LEASE_MS })
    cut.signal.addEventListener('abort', () => note(cut))
    await goDown(cut)
    note(cut)
    seen.push(await errorOf(locksmith.tryAcquire('other')).then(({ name, code, key }) => ({ name, code, key })), await cut.release())
    return seen
  } finally {
    for (const channel of CHANNELS) unsubscribe(channel, listener)
  }
}

test('a TestStore that is told to fail looks like a server that fails', async () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const told = await play({
    locksmith: createLocksmith({ store }),
    lose: (name) => store.loseLock(name),
    goDown: () => store.disconnect().then(() => clock.advance(LEASE_MS)),
  })

  const operator = locksmiths()
  const lost = (lock: HeldLock) => until(() => lock.signal.aborted, { what: 'the loss is known' })
  const real = await play({
    locksmith: locksmiths(),
    lose: (name, lock) => operator.forceRelease(name).then(() => lost(lock)),
    async goDown(lock) {
      await redis.server.kill()
      await skipAhead(RENEWAL_DUE_MS)
      await until(() => lock.state === 'unknown', { what: 'a renewal has failed' })
      await skipAhead(lock.remainingMs)
      await lost(lock)
    },
  })
  await redis.server.start()

  expect(told).toEqual(real)
  expect(told).toContainEqual(['taken', 'lost', 'LOCK_LOST', 'the lock "taken" was lost: the server no longer has it'])
})
