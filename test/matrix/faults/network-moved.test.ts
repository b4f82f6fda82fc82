import { createRequire } from 'node:module'
import { beforeAll, expect, test } from 'vitest'
import { load } from '../../support/clients/libraries.js'
import { failure, type Lab, useLabs } from '../../support/faults/lab.js'
import { settles } from '../../support/util/settles.js'
import { ONE_PER_ADAPTER } from '../adapters.js'

/**
 * C11: an address behind which another server is the primary now, by DNS or a load balancer. The former one runs on as a replica, and keeps its
 * connections: Redis closes none of them.
 */

const openLab = useLabs()
beforeAll(() => load(ONE_PER_ADAPTER))

/** Resolves when new connections lead to the new primary, which has all that the former one had. */
async function failOver(former: Lab, next: Lab): Promise<void> {
  await next.redis.command('REPLICAOF', former.server.host, former.server.port)
  await former.eventually(async () => expect(await next.redis.command('INFO', 'replication')).toContain('master_link_status:up'))
  // WAIT waits for what its own connection wrote, and so for all that was written before.
  await former.redis.command('SET', 'last', 1)
  await former.redis.command('DEL', 'last')
  expect(await former.redis.command('WAIT', 1, 5_000)).toBe(1)
  await next.redis.command('REPLICAOF', 'NO', 'ONE')
  await former.redis.command('REPLICAOF', next.server.host, next.server.port)
  former.proxy.leadTo(next.server)
}

const WAYS = {
  url: (lab: Lab) => ({ url: lab.proxy.url }),
  'nodes with one address': (lab: Lab) => ({ nodes: [lab.proxy.port] }),
  RESP2: (lab: Lab) => ({ nodes: [lab.proxy.port], redis: { RESP: 2 } }),
}

test.concurrent.for(Object.entries(WAYS))(
  '%s: what is held, released, waited for and asked for goes on at the new primary',
  async ([, way], context) => {
    const [lab, next] = [await openLab(context, {}), await openLab(context, {})]
    const locksmith = await lab.locksmith({ ...way(lab), ttlMs: 20_000 })
    const [kept, left] = [await locksmith.acquire(`kept ${lab.name}`), await locksmith.acquire(`left ${lab.name}`)]
    const other = await lab.locksmith({ ...way(lab) })
    const held = await locksmith.acquire(lab.name)
    const waiting = other.acquire(lab.name)
    await lab.diary.seen('waiting')
    await failOver(lab, next)

    expect(await settles(left.release())).toEqual({ released: true })
    expect(await settles(held.release())).toEqual({ released: true })
    expect((await settles(waiting)).fencingToken).toBeGreaterThan(held.fencingToken)
    await settles(locksmith.acquire(`new ${lab.name}`))
    await lab.eventually(() => kept.extend())
    kept.assertHeld()
    await Promise.all([locksmith.close(), other.close()])
    // Where it is looked for what was left.
    await next.redis.command('WAIT', 1, 5_000)
    await lab.redis.command('REPLICAOF', 'NO', 'ONE')
  },
)

test.concurrent('while the failover goes on, a connection is made once a second at most', async (context) => {
  const [lab, next] = [await openLab(context, {}), await openLab(context, {})]
  const locksmith = await lab.locksmith({ url: lab.proxy.url })
  await lab.warmUp(locksmith)
  await lab.redis.command('REPLICAOF', next.server.host, next.server.port)
  const startedMs = performance.now()
  const waiting = Array.from({ length: 20 }, () => locksmith.acquire(lab.name, { waitMs: 30_000 }))
  // Two at once, and two in each second from then on: one for commands, and one to ask what is there.
  await lab.eventually(async () => expect(Math.max(...Array.from(lab.proxy.links, ({ id }) => id))).toBeGreaterThanOrEqual(9))
  expect(performance.now() - startedMs).toBeGreaterThan(2_900)
  lab.proxy.leadTo(next.server)
  for (const lock of waiting) await (await settles(lock)).release()
  await locksmith.close()
  await lab.redis.command('REPLICAOF', 'NO', 'ONE')
})

test.concurrent('a name for the primary and one for its replica, which change places', async (context) => {
  const [lab, next] = [await openLab(context, {}), await openLab(context, {})]
  next.proxy.leadTo(next.server)
  await next.redis.command('REPLICAOF', lab.server.host, lab.server.port)
  await lab.eventually(async () => expect(await next.redis.command('INFO', 'replication')).toContain('master_link_status:up'))
  const locksmith = await lab.locksmith({ nodes: [lab.proxy.port, next.proxy.port] })
  const lock = await locksmith.acquire(lab.name)
  await failOver(lab, next)
  next.proxy.leadTo(lab.server)
  // A release gives up after some seconds, so wait until the locksmith has found the new primary.
  await lab.eventually(() => lock.extend())
  expect(await settles(lock.release())).toEqual({ released: true })
  await (await settles(locksmith.acquire(lab.name))).release()
  await locksmith.close()
  await lab.redis.command('REPLICAOF', 'NO', 'ONE')
})

test.concurrent('a program that starts during the failover', async (context) => {
  const [lab, next] = [await openLab(context, {}), await openLab(context, {})]
  await lab.redis.command('REPLICAOF', next.server.host, next.server.port)
  const locksmith = await lab.locksmith()
  await failure(locksmith.acquire(lab.name, { waitMs: 500 }))
  lab.proxy.leadTo(next.server)
  await lab.eventually(async () => (await locksmith.acquire(lab.name, { waitMs: 5_000 })).release())
  await locksmith.close()
  await lab.redis.command('REPLICAOF', 'NO', 'ONE')
})

test.concurrent.for(ONE_PER_ADAPTER)(
  '$name: a client of the caller’s that stays at the former primary holds no lock up',
  async ({ connect }, context) => {
    const [lab, next] = [await openLab(context, {}), await openLab(context, {})]
    const { client, dispose } = await connect(lab.proxy.port)
    const [locksmith, other] = [await lab.locksmith({ client, ttlMs: 20_000 }), await lab.locksmith({ url: lab.proxy.url })]
    const held = await locksmith.acquire(lab.name)
    await lab.warmUp(other)
    await failOver(lab, next)
    expect(await settles(held.release())).toEqual({ released: true })
    const theirs = await settles(other.acquire(lab.name))
    // Woken by a message from the new primary, which nobody hears at the former one.
    const waiting = locksmith.acquire(lab.name)
    await lab.diary.seen('waiting')
    await next.eventually(async () => expect(await next.redis.command('PUBSUB', 'CHANNELS', `${lab.keys.prefix}*`)).toHaveLength(2))
    await theirs.release()
    expect(await (await settles(waiting)).release()).toEqual({ released: true })
    await Promise.all([locksmith.close(), other.close()])
    await dispose()
    await next.redis.command('WAIT', 1, 5_000)
    await lab.redis.command('REPLICAOF', 'NO', 'ONE')
  },
)

test.concurrent.for(['ioredis-6', 'ioredis-5'])(
  '%s with reconnectOnError: the library connects anew, for its owner as well',
  async (module, context) => {
    for (const answer of [true, 2]) {
      const [lab, next] = [await openLab(context, {}), await openLab(context, {})]
      const { Redis } = createRequire(import.meta.url)(module)
      const seen: string[] = []
      const reconnectOnError = ({ message }: Error): unknown => {
        if (!message.startsWith('READONLY')) return false
        seen.push(message)
        return answer
      }
      const client = new Redis({ port: lab.proxy.port, reconnectOnError })
      client.on('error', () => {})
      const locksmith = await lab.locksmith({ client })
      await lab.warmUp(locksmith)
      await failOver(lab, next)
      await (await settles(locksmith.acquire(lab.name))).release()
      await lab.eventually(async () => expect(await client.set('its own', '1')).toBe('OK'))
      expect(seen).toHaveLength(1)
      await locksmith.close()
      client.disconnect()
      await next.redis.command('WAIT', 1, 5_000)
      await lab.redis.command('REPLICAOF', 'NO', 'ONE')
    }
  },
)
