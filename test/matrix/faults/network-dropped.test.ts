import { beforeAll, expect, type TestContext, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { TimeLimit } from '../../../src/store/redis/time-limit.js'
import { load } from '../../support/clients/libraries.js'
import { type Lab, useLabs } from '../../support/faults/lab.js'
import type { Link } from '../../support/servers/proxy.js'
import { settles } from '../../support/util/settles.js'
import { ONE_PER_ADAPTER } from '../adapters.js'

/**
 * C12: a load balancer or a firewall has forgotten a connection. What is sent there is lost, and nobody is told; a new connection works at once.
 */

const openLab = useLabs()
// A single attempt has two seconds, half of which pass until the silence is noticed. A busy machine may need more than the rest.
const timeLimit = vi.spyOn(TimeLimit.prototype, 'ms', 'get').mockReturnValue(15_000)
beforeAll(() => load(ONE_PER_ADAPTER))

/** Of all connections that there are now. */
const drop = ({ proxy }: Lab, which: (link: Link) => boolean = () => true): void => proxy.blackHole(which)

const OURS = { RESP3: {}, RESP2: { redis: { RESP: 2 } } }

const REQUESTS: Record<string, (locksmith: Locksmith, lab: Lab) => Promise<unknown>> = {
  'a lock': async (locksmith, { name }) => (await locksmith.acquire(name)).release(),
  'a lock that is tried once': async (locksmith, { name }) =>
    expect(await (await locksmith.tryAcquire(name))?.release()).toEqual({ released: true }),
  'who holds a name': (locksmith, { name }) => locksmith.query({ name }),
  'who holds what': (locksmith) => locksmith.query(),
}

for (const [what, ask] of Object.entries(REQUESTS)) {
  test.concurrent.for(Object.entries(OURS))(`%s: ${what} gets through on a new connection`, async ([, options], context) => {
    const lab = await openLab(context)
    const locksmith = await lab.locksmith(options)
    await lab.warmUp(locksmith)
    drop(lab)
    await settles(ask(locksmith, lab))
  })
}

test.concurrent('a lock that is held is extended, and released', async (context) => {
  const lab = await openLab(context)
  const locksmith = await lab.locksmith()
  const [lock, other] = [await locksmith.acquire(lab.name), await locksmith.acquire(`other ${lab.name}`)]
  drop(lab)
  await settles(lock.extend())
  drop(lab)
  expect(await settles(lock.release())).toEqual({ released: true })
  expect(await settles(other.release())).toEqual({ released: true })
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

// One at a time: GLIDE has a request timeout of its own, within which its second client has to connect.
test.for(ONE_PER_ADAPTER)('$name: locks are granted, whatever becomes of the caller’s connection', async (library, context) => {
  const { lab, locksmith } = await openTheirs(context, library)
  drop(lab)
  await settles(locksmith.acquire(lab.name))
  drop(lab)
  expect(await settles(locksmith.tryAcquire(lab.name))).toBeNull()
})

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
    await lab.eventually(async () => expect([...lab.proxy.links].some((link) => link.subscribed && link !== former)).toBe(true))
    await held.release()
    await settles(waiting)
  },
)

// Last and alone, because it depends on real time.
test('the silence is noticed within the default time limit of a single attempt', async (context) => {
  timeLimit.mockRestore()
  const lab = await openLab(context)
  const locksmith = await lab.locksmith()
  await lab.warmUp(locksmith)
  drop(lab)
  expect(await (await locksmith.tryAcquire(lab.name))?.release()).toEqual({ released: true })
})
