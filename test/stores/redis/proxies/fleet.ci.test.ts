import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { checkIntervals, readHoldRecords } from '../../../support/histories/history.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { createTempFile, expectNoFailures, startCycles } from '../../../support/processes/contention.js'
import { type LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { type RedisProxy, startProxy } from '../../../support/servers/proxy.js'
import type { TestRedis } from '../../../support/servers/redis.js'
import { findShard, IMITATION, TWEMPROXY, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'
import { acquireAtOnce, CI_CLIENTS, createNames, findFreeNames, getWorkerArgs, releaseAtOnce, useApplications } from './applications.js'

/** Processes with different clients share locks through a proxy, while a server behind it is killed and restarts with its data. */

/** A server writes its log before it replies, so a killed one loses nothing even without fsync. */
const shards = useShards({ args: ['--appendonly', 'yes', '--appendfsync', 'no'] })
/** Nothing proves that to the processes, so those behind Envoy pause if the server of the grace record restarts. */
const graceMs = 1_000
useWorkers()

describe.each([TWEMPROXY, IMITATION])('behind $name', (kind) => {
  const proxy = useShardingProxy(kind, shards)
  const makeLocksmith = useLocksmiths(proxy)
  const connectApplication = useApplications()
  const spawnFleet = (port: number) => {
    const fleet = CI_CLIENTS.map((id) => getWorkerArgs(id, 'minimal', port))
    return Promise.all(fleet.map((args) => spawnLockWorker({ ...args, locksmith: { ...args.locksmith, graceMs } })))
  }

  test('waiters, standbys and releases of each client outlast the restart', async () => {
    const shard = shards[0] as TestRedis
    const observer = makeLocksmith({ graceMs })
    const names = await findNamesOn(shard, observer, 3 * CI_CLIENTS.length)
    const relay = await startProxy(proxy)
    const members = (await spawnFleet(relay.port)).map((worker) => {
      const [awaited, election, released] = names.splice(0, 3) as [string, string, string]
      return { worker, awaited, election, released }
    })
    const application = await connectApplication('ioredis 6', 'minimal', proxy.port, { locksmith: { graceMs } })

    const blockedNames = members.flatMap(({ awaited, election }) => [awaited, election])
    const blockers = await acquireAtOnce(application.locksmith, blockedNames)
    await Promise.all(members.map(({ worker, released }) => worker.acquire({ name: released, handle: released })))
    const waits = Promise.all(
      members.flatMap(({ worker, awaited, election }) => [worker.acquire({ name: awaited }), worker.lead(election, {})]),
    )
    for (const name of blockedNames) await Promise.race([waits, waitForWaiters(observer, name)])

    await shard.server.kill()
    const releasedNames = members.map(({ released }) => released)
    const repeated = waitForRepeatedRequests(relay, [...blockedNames, ...releasedNames])
    const releases = Promise.all(members.map(({ worker, released }) => worker.release(released)))
    try {
      // Neither the waits nor the releases may end during the outage.
      expect(await settles(Promise.race([waits, releases, repeated.then(() => 'repeated')]))).toBe('repeated')
    } finally {
      await shard.server.start()
    }

    expect((await settles(releases)).map(({ released }) => released)).toEqual(members.map(() => true))
    expect(await findFreeNames(observer, [...blockedNames, ...releasedNames])).toEqual(releasedNames)
    await releaseAtOnce(blockers)
    const tokens = (await settles(waits)).map(({ fencingToken }) => fencingToken)
    for (const [index, { fencingToken }] of blockers.entries()) expect(tokens[index]).toBeGreaterThan(fencingToken)

    await application.expectOwnCommandWorks()
    expect(application.reconnectCount).toBe(0)
  })

  test('a contended fleet never has two holders of a lock, and no request fails', async () => {
    const shard = shards[0] as TestRedis
    const names = createNames('job', 12)
    const witnessFile = createTempFile('witness')
    const relay = await startProxy(proxy)
    const workers = await spawnFleet(relay.port)
    // Each process starts at another name, so that their bursts have different first keys.
    const getNames = (index: number) => [...names.slice(index), ...names.slice(0, index)]
    const job = { claims: names.length, forMs: 60_000, workMs: 5, witnessFile }
    const reports = startCycles(workers, (index) => ({ ...job, names: getNames(index) }))
    await waitForProgress(witnessFile, workers, names)

    const owners = await Promise.all(names.map((name) => findShard(shards, name).catch(() => undefined)))
    const affectedNames = names.filter((_, index) => owners[index] === shard)
    expect.soft(affectedNames).not.toEqual([])
    await shard.server.kill()
    await settles(waitForRepeatedRequests(relay, affectedNames)).finally(() => shard.server.start())
    await waitForProgress(witnessFile, workers, names)

    await Promise.all(workers.map((worker) => worker.stopCycles()))
    const results = await settles(reports)
    expect(checkIntervals(readHoldRecords(witnessFile), 1)).toMatchObject({ maxPermitsInUse: 1, violations: [] })
    expectNoFailures(results)
  })
})

async function findNamesOn(shard: TestRedis, locksmith: Locksmith, count: number): Promise<string[]> {
  const names: string[] = []
  for (let index = 0; names.length < count; index++) {
    const name = `report:${index}`
    // The lock's last token stays on its server.
    await locksmith.using(name, () => {})
    if ((await findShard(shards, name)) === shard) names.push(name)
  }
  return names
}

/** Resolves when two more requests have been sent for each name. During an outage, the second shows that a failure was not final. */
async function waitForRepeatedRequests(relay: RedisProxy, names: readonly string[]): Promise<void> {
  const rules = names.map((name) => relay.onCommand(({ args }) => args[2] === `__halocksmith:{${name}}`, 'pass'))
  await Promise.all(rules.map((rule) => rule.hit(2)))
}

/** Resolves when, from now on, each process has acquired a lock and each lock has been acquired. */
async function waitForProgress(witnessFile: string, workers: readonly LockWorker[], names: readonly string[]): Promise<void> {
  const startNs = process.hrtime.bigint()
  const hasProgressed = () => {
    const holds = readHoldRecords(witnessFile).filter(({ kind, atNs }) => kind === 'in' && atNs > startNs)
    const hasEachProcess = workers.every(({ process }) => holds.some(({ holder }) => holder.startsWith(`${process.pid}.`)))
    return hasEachProcess && names.every((name) => holds.some((hold) => hold.name === name))
  }
  await until(hasProgressed, { description: 'the fleet makes progress', timeoutMs: 20_000, intervalMs: 50 })
}
