import { beforeAll, expect, type TestContext, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { load } from '../../support/clients/libraries.js'
import { type Lab, useLabs, within } from '../../support/faults/lab.js'
import type { Link } from '../../support/servers/proxy.js'
import { ONE_PER_ADAPTER } from '../adapters.js'

/**
 * C12: a load balancer or a firewall has forgotten a connection. What is sent there is lost, and nobody is told; a new connection works at once.
 */

const openLab = useLabs()
// Of the two seconds that a single attempt has, noticing the silence takes one. Too many tests at once could not connect anew in the rest.
vi.setConfig({ maxConcurrency: 3 })
beforeAll(() => load(ONE_PER_ADAPTER))

/** Of all connections that there are now. */
const drop = ({ proxy }: Lab, which: (link: Link) => boolean = () => true): void => proxy.blackHole(which)

/** A few seconds, and what a busy machine adds. */
const SOON_MS = 3_500

const OURS = { RESP3: {}, RESP2: { redis: { RESP: 2 } } }

const REQUESTS: Record<string, (locksmith: Locksmith, lab: Lab) => Promise<unknown>> = {
  'a lock': async (locksmith, { name }) => (await locksmith.acquire(name)).release(),
  'a lock that is tried once': async (locksmith, { name }) =>
    expect(await (await locksmith.tryAcquire(name))?.release()).toEqual({ released: true }),
  'who holds a name': (locksmith, { name }) => locksmith.query({ name }),
  'who holds what': (locksmith) => locksmith.query(),
}

for (const [what, ask] of Object.entries(REQUESTS)) {
  test.concurrent.for(Object.entries(OURS))(`%s: ${what} is there within seconds`, async ([, options], context) => {
    const lab = await openLab(context)
    const locksmith = await lab.locksmith(options)
    await lab.warmUp(locksmith)
    drop(lab)
    await within(SOON_MS, ask(locksmith, lab))
  })
}

test.concurrent('a lock that is held is extended, and released', async (context) => {
  const lab = await openLab(context)
  const locksmith = await lab.locksmith()
  const [lock, other] = [await locksmith.acquire(lab.name), await locksmith.acquire(`other ${lab.name}`)]
  drop(lab)
  await within(SOON_MS, lock.extend())
  drop(lab)
  expect(await within(SOON_MS, lock.release())).toEqual({ released: true })
  expect(await within(SOON_MS, other.release())).toEqual({ released: true })
  expect(lab.diary.all('lost')).toEqual([])
})

async function openTheirs(context: TestContext, { connect }: (typeof ONE_PER_ADAPTER)[number]) {
  const lab = await openLab(context)
  const { client, ownerPing, dispose } = await connect(lab.proxy.port)
  const locksmith = await lab.locksmith({ client })
  context.onTestFinished(async () => {
    await locksmith.close()
    await dispose()
  })
  await lab.warmUp(locksmith)
  return { lab, locksmith, ownerPing }
}

// One at a time: these open the most connections, and their single attempt has the least time to spare.
test.for(ONE_PER_ADAPTER)(
  '$name: locks are there within seconds, whatever becomes of the caller’s connection',
  async (library, context) => {
    const { lab, locksmith } = await openTheirs(context, library)
    drop(lab)
    await within(SOON_MS, locksmith.acquire(lab.name))
    drop(lab)
    expect(await within(SOON_MS, locksmith.tryAcquire(lab.name))).toBeNull()
  },
)

test.concurrent.for(ONE_PER_ADAPTER)(
  '$name: who waits is woken again, although the connection for messages was dropped',
  async (library, context) => {
    const { lab, locksmith } = await openTheirs(context, library)
    const other = await lab.locksmith({ direct: true })
    const held = await other.acquire(lab.name)
    const waiting = locksmith.acquire(lab.name)
    await lab.diary.seen('waiting')
    const [former] = [...lab.proxy.links].filter(({ subscribed }) => subscribed)
    drop(lab, ({ subscribed }) => subscribed)
    await lab.eventually(async () => expect([...lab.proxy.links].some((link) => link.subscribed && link !== former)).toBe(true), 8_000)
    await held.release()
    await within(SOON_MS, waiting)
  },
)
