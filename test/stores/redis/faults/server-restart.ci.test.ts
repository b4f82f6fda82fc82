import { expect, test } from 'vitest'
import { CLIENT_KINDS, expectRejection, PERSISTENCE_ARGS, useFaultFixtures } from '../../../support/faults/fixture.js'
import { LOSSLESS_DISRUPTIONS, RESTART_WITH_DATA_LOSS } from '../../../support/faults/outages.js'

/** S1, S2, C4: the server loses its data or its scripts, or closes connections, while a lock is free or held. */

const openFixture = useFaultFixtures()

for (const { label, inject } of [...LOSSLESS_DISRUPTIONS, RESTART_WITH_DATA_LOSS]) {
  test.concurrent.for(CLIENT_KINDS)(
    `${label}, %s, while the lock is free: it is granted again, and tokens keep increasing`,
    async (via, context) => {
      const fixture = await openFixture(context, { args: PERSISTENCE_ARGS })
      // After the others, the default grace period would outlast `waitMs`.
      const locksmith = await fixture.createLocksmith({ via, graceMs: inject === RESTART_WITH_DATA_LOSS.inject ? 1_000 : undefined })
      const tokens: number[] = []
      for (const before of [async () => {}, inject]) {
        await before(fixture)
        const lock = await locksmith.acquire(fixture.name, { waitMs: 15_000 })
        tokens.push(lock.fencingToken)
        expect(await lock.release()).toEqual({ released: true })
      }
      expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
    },
  )
}

for (const { label, inject } of LOSSLESS_DISRUPTIONS) {
  test.concurrent.for(CLIENT_KINDS)(`${label}, %s, while the lock is held: the lock stays held`, async (via, context) => {
    const fixture = await openFixture(context, { args: PERSISTENCE_ARGS })
    const locksmith = await fixture.createLocksmith({ via, ttlMs: 8_000 })
    const lock = await locksmith.acquire(fixture.name)
    const { signal } = lock
    const before = await fixture.state()
    await inject(fixture)
    // A successful renewal after the fault shows that the lock is still held.
    await fixture.eventually(async () => expect(Number((await fixture.state()).ends)).toBeGreaterThan(Number(before.ends)))
    lock.assertHeld()
    expect(signal.aborted).toBe(false)
    expect(await lock.release()).toEqual({ released: true })
  })
}

test.concurrent.for(CLIENT_KINDS)(
  'a restart with data loss, %s, while the lock is held: the next renewal reports the loss',
  async (via, context) => {
    const fixture = await openFixture(context, {})
    const ttlMs = 6_000
    const locksmith = await fixture.createLocksmith({ via, ttlMs })
    const lock = await locksmith.acquire(fixture.name)
    const { signal } = lock
    await RESTART_WITH_DATA_LOSS.inject(fixture)
    await fixture.events.waitFor('lost')
    expect(signal.reason.message).toContain('the store no longer has it')
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: fixture.name })
    expect(await fixture.redis.keys()).toEqual([])
    expect(await expectRejection(lock.extend())).toBe(signal.reason)
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    expect(await fixture.redis.keys()).toEqual([])
    const next = await locksmith.acquire(fixture.name)
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  },
)
