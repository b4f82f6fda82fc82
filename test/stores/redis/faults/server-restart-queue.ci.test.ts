import { expect, test } from 'vitest'
import { toPublicId } from '../../../../src/util/claim-id.js'
import { CLIENT_KINDS, type FaultFixture, PERSISTENCE_ARGS, useFaultFixtures } from '../../../support/faults/fixture.js'
import { LOSSLESS_DISRUPTIONS, RESTART_WITH_DATA_LOSS } from '../../../support/faults/outages.js'
import { NO_HANDOFF } from '../../../support/mode.mjs'

/** S1, S2, C4 with 100 queued claims on three kinds of client: all are granted, one at a time. */

const openFixture = useFaultFixtures()
/** 100 claims can take a while on a busy machine. */
const SLOW = { timeout: 60_000 }
const CLAIMS = 100

interface Queue {
  /** The claim ids in the order of the server's queue. */
  readonly ids: readonly string[]
  readonly tokens: readonly number[]
  /** Lets the callbacks return. Until then, the first claim to acquire the lock keeps it. */
  open(): void
  /** Resolves to the claim ids in the order in which they acquired the lock. */
  done(): Promise<string[]>
  /** Releases the lock that all claims are waiting for. */
  release(): Promise<unknown>
}

/** Acquires a lock, and queues claims for it through every kind of client. */
async function createQueue(fixture: FaultFixture): Promise<Queue> {
  const graceMs = 3_000
  const holder = await fixture.createLocksmith({ graceMs })
  const locksmiths = await Promise.all(CLIENT_KINDS.map((via) => fixture.createLocksmith({ via, graceMs, ...NO_HANDOFF })))
  await fixture.warmUp(...locksmiths)
  const lock = await holder.acquire(fixture.name)
  const tokens: number[] = [lock.fencingToken]
  let open = (): void => {}
  const gate = new Promise<void>((resolve) => (open = resolve))
  let holders = 0
  const claims = Array.from({ length: CLAIMS }, (_, i) =>
    locksmiths[i % CLIENT_KINDS.length]!.using(fixture.name, async ({ fencingToken }) => {
      expect(++holders).toBe(1)
      tokens.push(fencingToken)
      await gate
      holders--
    }),
  )
  await fixture.events.waitFor('waiting', CLAIMS, SLOW.timeout)
  const ids = await fixture.waiters()
  expect(ids).toHaveLength(CLAIMS)
  return {
    ids,
    tokens,
    open,
    async done() {
      await Promise.all(claims)
      expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
      const [, ...granted] = fixture.events.all('granted')
      return granted.map(({ message }) => ids.find((id) => toPublicId(id) === message.id) as string)
    },
    release: () => lock.release(),
  }
}

/** Waits until all four locksmiths have resubscribed, so that a release can notify them. */
const waitForResubscribe = (fixture: FaultFixture) => fixture.waitForSubscribers(CLIENT_KINDS.length + 1, SLOW.timeout)

test.concurrent.for(LOSSLESS_DISRUPTIONS)('$label: the queue keeps its order', SLOW, async ({ inject: happens }, context) => {
  const fixture = await openFixture(context, { args: PERSISTENCE_ARGS })
  const { ids, open, done, release } = await createQueue(fixture)
  await happens(fixture)
  await waitForResubscribe(fixture)
  expect(await fixture.waiters()).toEqual(ids)
  open()
  expect(await release()).toEqual({ released: true })
  expect(await done()).toEqual(ids)
})

test.concurrent(
  'a restart without data: the first claim to reconnect acquires the lock, and the others keep their order',
  SLOW,
  async (context) => {
    const fixture = await openFixture(context, {})
    const { ids, open, done, release } = await createQueue(fixture)
    await RESTART_WITH_DATA_LOSS.inject(fixture)
    await fixture.waitForWaiters(CLAIMS - 1, SLOW.timeout)
    const [first] = await fixture.holders()
    expect(await fixture.waiters()).toEqual(ids.filter((id) => id !== first))
    expect(await release()).toEqual({ released: false, reason: 'lost' })
    await waitForResubscribe(fixture)
    open()
    expect(await done()).toEqual([first, ...ids.filter((id) => id !== first)])
  },
)

test.concurrent('repeated CLIENT KILL while the queue drains: every claim acquires the lock exactly once', SLOW, async (context) => {
  const fixture = await openFixture(context, {})
  const { ids, open, done, release } = await createQueue(fixture)
  open()
  expect(await release()).toEqual({ released: true })
  for (let granted = 10; granted < CLAIMS; granted += 15) {
    await fixture.events.waitFor('granted', granted, SLOW.timeout)
    await fixture.redis.killClients()
  }
  expect((await done()).sort()).toEqual([...ids].sort())
  expect(fixture.events.all('released').map(({ message }) => message.released)).toEqual(Array(CLAIMS + 1).fill(true))
  expect(fixture.events.all('lost')).toEqual([])
})
