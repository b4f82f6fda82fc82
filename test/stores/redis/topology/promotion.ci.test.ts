import { beforeEach, describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { Locksmith } from '../../../../src/index.js'
import { collectEvents, getRejection } from '../../../support/locksmiths.js'
import { useWorkers, type Worker } from '../../../support/processes/processes.js'
import { readRedisRecording } from '../../../support/recorded-data.js'
import { V3_5_3 } from '../../../support/released.js'
import { useFailoverLocksmiths } from '../../../support/servers/failover-locksmiths.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { until } from '../../../support/util/until.js'

/** `failover: 'promote'`: the locksmiths promote a replica themselves. */

const servers = useReplicaSet({ replicas: 2 })
const spawn = useWorkers()
const FAILOVER_AFTER_MS = 1_000
const GRACE_MS = 1_000
const createPromoter = useFailoverLocksmiths(() => ({
  nodes: servers.set.addresses,
  failover: 'promote',
  failoverAfterMs: FAILOVER_AFTER_MS,
  graceMs: GRACE_MS,
}))

/** Retries, because a server that does not report its role quickly is ignored. */
const getCurrentPrimary = () => servers.set.whenPrimary()

async function getRoles(nodes: readonly RedisServer[]): Promise<string[]> {
  return Promise.all(nodes.map(async (node) => (await node.command('ROLE'))[0]))
}

/** How many REPLICAOF commands a server has executed. */
async function countReplicaOf(server: RedisServer): Promise<number> {
  return Number(/cmdstat_replicaof:calls=(\d+)/.exec(await server.command('INFO', 'commandstats'))?.[1] ?? 0)
}

let formerPrimary: RedisServer
let replicas: RedisServer[]
beforeEach(async () => {
  await servers.set.whenLinked()
  formerPrimary = await getCurrentPrimary()
  replicas = servers.set.nodes.filter((node) => node !== formerPrimary)
  await Promise.all(replicas.map((node) => node.command('CONFIG', 'RESETSTAT')))
})

const address = ({ port }: RedisServer): string => `127.0.0.1:${port}`

describe('when the primary is down', () => {
  test('promotes a replica, keeps locks held, and demotes the former primary when it returns', async () => {
    const locksmith = createPromoter()
    const lock = await locksmith.acquire('k', { ttlMs: 60_000 })
    await servers.set.whenLinked()
    const warnings = await collectEvents('halocksmith:warning', async () => {
      const killedAtMs = performance.now()
      await formerPrimary.kill()
      const next = await servers.set.whenPromoted(formerPrimary)
      expect(performance.now() - killedAtMs).toBeGreaterThan(FAILOVER_AFTER_MS)
      await servers.set.whenLinked()
      expect((await getRoles(replicas)).sort()).toEqual(['master', 'slave'])
      await until(() => lock.state === 'held')
      await formerPrimary.restart()
      await until(async () => (await formerPrimary.command('ROLE'))[0] === 'slave')
      await servers.set.whenLinked()
      expect(await getCurrentPrimary()).toBe(next)
    })
    expect(warnings.map(({ code }) => code)).toEqual(['FAILOVER', 'FAILOVER'])
    expect(warnings[1]?.message).toContain(address(formerPrimary))
    expect(await lock.release()).toEqual({ released: true })
    const again = await locksmith.acquire('k')
    expect(again.fencingToken).toBeGreaterThan(lock.fencingToken)
    await again.release()
  })

  test('three concurrent processes promote exactly one replica, tokens increase, and the roles stabilize', async () => {
    const workers = Array.from({ length: 3 }, () =>
      spawn('cycler.mjs', {
        name: 'k',
        locksmith: { nodes: servers.set.addresses, failover: 'promote', failoverAfterMs: FAILOVER_AFTER_MS, graceMs: GRACE_MS },
      }),
    )
    const tokens: number[] = []
    for (const worker of workers) worker.onMessage(({ type, token }) => type === 'cycle' && tokens.push(token))
    await Promise.all(workers.map((worker) => worker.next('cycle')))
    await servers.set.whenLinked()
    const last = Math.max(...tokens)
    await formerPrimary.kill()
    const next = await servers.set.whenPromoted(formerPrimary)
    await servers.set.whenLinked()
    const cyclesAgain = (worker: Worker) => until(() => worker.messages.some(({ type, token }) => type === 'cycle' && token > last))
    await Promise.all(workers.map(cyclesAgain))
    expect((await getRoles(replicas)).sort()).toEqual(['master', 'slave'])
    // One replica was promoted once, and the other was reconfigured once.
    expect(await Promise.all(replicas.map(countReplicaOf))).toEqual([1, 1])
    const promotions = workers.flatMap(({ messages }) =>
      messages.filter(({ type, message }) => type === 'warning' && /promoted to primary/.test(message)),
    )
    expect(promotions).toHaveLength(1)
    expect(promotions[0]?.message).toContain(address(next))
    await formerPrimary.restart()
    await until(async () => (await formerPrimary.command('ROLE'))[0] === 'slave')
    await servers.set.whenLinked()
    expect(await getCurrentPrimary()).toBe(next)
    const [firstWorker] = workers
    const seen = firstWorker?.messages.length ?? 0
    await until(() => (firstWorker?.messages.length ?? 0) > seen + 5)
    // Each process reports its grants in order, but the messages of different processes may be reordered.
    for (const { messages } of workers) {
      const workerTokens = messages.filter(({ type }) => type === 'cycle').map(({ token }) => token)
      expect(workerTokens).toEqual([...workerTokens].sort((a, b) => a - b))
    }
    expect(new Set(tokens).size).toBe(tokens.length)
  })

  test('promotes one node if the nodes replicate in a cycle', async () => {
    const locksmith = createPromoter()
    const lock = await locksmith.acquire('k', { ttlMs: 60_000 })
    await servers.set.whenLinked()
    await formerPrimary.command('REPLICAOF', '127.0.0.1', (replicas[0] as RedisServer).port)
    expect(await getRoles(servers.set.nodes)).toEqual(['slave', 'slave', 'slave'])
    await until(async () => (await getRoles(servers.set.nodes)).includes('master'), { timeoutMs: 10_000 })
    await servers.set.whenLinked()
    expect(await lock.release()).toEqual({ released: true })
  })

  test('completes an interrupted promotion', async () => {
    await (await createPromoter().acquire('k')).release()
    await servers.set.whenLinked()
    const [promoted, remaining] = replicas as [RedisServer, RedisServer]
    await formerPrimary.kill()
    await promoted.command('REPLICAOF', 'NO', 'ONE')
    await until(async () => (await remaining.command('ROLE'))[2] === promoted.port, { timeoutMs: 10_000 })
    await servers.set.whenLinked()
    expect(await getCurrentPrimary()).toBe(promoted)
  })
})

describe('does not promote a replica', () => {
  /** Expects claims to fail for lack of a primary, and no replica to receive REPLICAOF, for longer than a promotion would take. */
  async function expectNoPromotion(...locksmiths: Locksmith[]): Promise<void> {
    const errors = await Promise.all(locksmiths.map((locksmith) => getRejection(locksmith.acquire('k', { waitMs: 2_500 }))))
    expect(errors.map(({ code }) => code)).toEqual(locksmiths.map(() => 'LOCK_UNAVAILABLE'))
    const alive = replicas.filter((node) => node.alive)
    expect(await Promise.all(alive.map(countReplicaOf))).toEqual(alive.map(() => 0))
  }

  test('without the option, or before failoverAfterMs', async () => {
    const [disabled, delayed] = [
      createPromoter({ failover: 'none', failoverAfterMs: undefined }),
      createPromoter({ failoverAfterMs: 60_000 }),
    ]
    for (const locksmith of [disabled, delayed]) await (await locksmith.acquire('k')).release()
    await formerPrimary.kill()
    await expectNoPromotion(disabled, delayed)
  })

  test('without a majority', async () => {
    const locksmith = createPromoter()
    await (await locksmith.acquire('k')).release()
    await Promise.all([formerPrimary.kill(), replicas[0]?.kill()])
    await expectNoPromotion(locksmith)
  })

  test('and stops using a primary without a majority, because other processes may have promoted a replica', async () => {
    const locksmith = createPromoter()
    const lock = await locksmith.acquire('k')
    await Promise.all(replicas.map((node) => node.kill()))
    await until(() => lock.state === 'unknown', { timeoutMs: 10_000 })
    const error = await getRejection(locksmith.acquire('other', { waitMs: 500 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(error.message).toContain('no majority')
    await replicas[0]?.restart()
    await replicas[0]?.command('REPLICAOF', '127.0.0.1', formerPrimary.port)
    await until(() => lock.state === 'held', { timeoutMs: 10_000 })
    expect(await lock.release()).toEqual({ released: true })
  })

  test('while a replica still reaches the primary', async () => {
    const locksmith = createPromoter()
    await (await locksmith.acquire('k')).release()
    // The primary hangs, and replicas only detect that after a minute.
    await formerPrimary.pause()
    await expectNoPromotion(locksmith)
  })
})

describe('another promoter', () => {
  test('that holds a vote blocks promotion until it disconnects', async () => {
    await (await createPromoter().acquire('k')).release()
    await servers.set.whenLinked()
    await Promise.all(replicas.map((node) => node.command('CONFIG', 'RESETSTAT')))
    const { BareRedis } = await import('../../../../scripts/servers/bare-redis.mjs')
    const otherPromoter = await BareRedis.connect({ port: (replicas[0] as RedisServer).port })
    await otherPromoter.subscribe(readRedisRecording(V3_5_3).promoterChannel, () => {})
    await formerPrimary.kill()
    const acquiring = createPromoter().acquire('k', { waitMs: 30_000 })
    expect(await getRejection(createPromoter().acquire('k', { waitMs: 2_500 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(await Promise.all(replicas.map(countReplicaOf))).toEqual([0, 0])
    otherPromoter.close()
    await (await acquiring).release()
    await servers.set.whenPromoted(formerPrimary)
  })

  test('that promoted a replica first is followed, and the former primary is demoted', async () => {
    const locksmith = createPromoter()
    const lock = await locksmith.acquire('k')
    await servers.set.whenLinked()
    const next = replicas[1] as RedisServer
    await servers.set.promote(next, { leaveAlone: [formerPrimary] })
    await until(async () => (await formerPrimary.command('ROLE'))[0] === 'slave')
    await servers.set.whenLinked()
    expect(await getCurrentPrimary()).toBe(next)
    await until(() => lock.state === 'held')
    expect(await lock.release()).toEqual({ released: true })
  })
})
