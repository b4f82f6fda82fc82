/** A quorum whose servers' date moves by days and months. Each use is a new locksmith, because its own clock stays behind. */

import { expect, onTestFinished, test } from 'vitest'
import { BareRedis } from '../../../scripts/servers/bare-redis.mjs'
import type { RedisServer } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { VoterAdmission } from '../../../src/store/redis/quorum/voter-admission.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { type Key, load, readKeys } from '../../released/operations.mjs'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { getRecording, listRecorded } from '../../support/recorded-data.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { until } from '../../support/util/until.js'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const VOTER_KEY = '__halocksmith:voter'
const clocks = useMachineClocks()

const lockBriefly = (locksmith: Locksmith) => locksmith.using('daily', { waitMs: 5_000 }, () => {})
const acquireOrder = (ttlMs: number) => (locksmith: Locksmith) => locksmith.acquire('order', { owner: 'run-1', ttlMs })
const useLease = (ttlMs: number) => async (locksmith: Locksmith) => (await acquireOrder(ttlMs)(locksmith)).release()

async function readRunId(server: RedisServer | BareRedis): Promise<string> {
  return `${/run_id:(\w+)/.exec(String(await server.command('INFO', 'server')))?.[1]}`
}

async function setUp(skip: (reason: string) => never) {
  const { servers, nodes } = await startQuorumServers(3, skip, clocks.env)

  /** Sets the servers' date to `atMs` from now, and waits until all of them have executed the requests of `use`. */
  async function useAt(atMs: number, use: (locksmith: Locksmith) => Promise<unknown>, create = createLocksmith): Promise<void> {
    clocks.set({ wall: atMs })
    await using locksmith = create({ nodes, onWarning() {} })
    await locksmith.query({ name: 'daily' }).catch(() => undefined)
    await use(locksmith)
    await locksmith.query({ name: 'daily' }).catch(() => undefined)
  }

  /** Restarts servers, and resolves to the quarantine of the first, in whole minutes. */
  async function restartAt(atMs: number, indexes: readonly number[], { keepData = false, create = createLocksmith } = {}): Promise<number> {
    clocks.set({ wall: atMs })
    const restarted = indexes.map((index) => servers[index] as RedisServer)
    await Promise.all(restarted.map((server) => server.restart({ keepData })))
    const [first] = restarted as [RedisServer]
    const runId = await readRunId(first)
    const isAdmitted = async () => (await first.command('HGET', VOTER_KEY, 'run')) === runId
    await useAt(atMs, (locksmith) => until(() => locksmith.query({ name: 'daily' }).then(isAdmitted, isAdmitted)), create)
    const remainingMs = Number(await first.command('HGET', VOTER_KEY, 'until')) - Date.now() - atMs
    return Math.max(0, Math.floor(remainingMs / 60_000 + 0.25))
  }
  return { servers, useAt, restartAt }
}

test('keeps its voter records through years of occasional use', async ({ skip }) => {
  const { servers, useAt } = await setUp(skip)
  const readPeers = () => Promise.all(servers.map((server) => server.command('HGET', VOTER_KEY, 'peers')))
  await useAt(0, lockBriefly)
  const peers = await readPeers()
  expect(peers).toEqual(Array(3).fill(expect.stringMatching(/^all /)))
  for (const day of [29, 31, 300, 600, 900]) await useAt(day * DAY_MS, lockBriefly)
  expect(await readPeers()).toEqual(peers)
})

test('quarantines a server for a long lease while that may be held, and not afterward', async ({ skip }) => {
  const { useAt, restartAt } = await setUp(skip)
  await useAt(0, useLease(DAY_MS))
  await useAt(DAY_MS, useLease(10 * 60_000))
  expect(await restartAt(DAY_MS + HOUR_MS, [0])).toBe(24 * 60)
  await useAt(3 * DAY_MS, useLease(10 * 60_000))
  expect(await restartAt(3 * DAY_MS + HOUR_MS, [1], { keepData: true })).toBe(10)
  expect(await restartAt(4 * DAY_MS, [2])).toBe(0)
})

test('has no second holder after a long extend() on two servers, if one of them is emptied', async ({ skip }) => {
  const { servers, useAt, restartAt } = await setUp(skip)
  const absent = servers[0] as RedisServer
  await absent.restart({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
  await useAt(0, lockBriefly)
  await absent.kill('SIGKILL')
  await useAt(0, async (locksmith) => (await acquireOrder(20_000)(locksmith)).extend(HOUR_MS))
  await absent.start()
  await restartAt(0, [1])
  await useAt(HOUR_MS / 2, async (locksmith) => expect(await locksmith.tryAcquire('order')).toBeNull())
  await useAt(2 * HOUR_MS, async (locksmith) => expect(await locksmith.tryAcquire('order')).not.toBeNull())
})

test('remembers a lease of a year through quiet months and the replacement of all servers', async ({ skip }) => {
  const { useAt, restartAt } = await setUp(skip)
  await useAt(0, acquireOrder(365 * DAY_MS))
  for (const index of [0, 1, 2, 0]) expect(await restartAt(300 * DAY_MS, [index])).toBe(365 * 24 * 60)
})

test('counts the leases of the last 30 days if a majority restarts from snapshots', async ({ skip }) => {
  const { useAt, restartAt } = await setUp(skip)
  await useAt(0, useLease(HOUR_MS))
  expect(await restartAt(29 * DAY_MS, [0, 1], { keepData: true })).toBe(60)
  expect(await restartAt(31 * DAY_MS, [0, 1, 2], { keepData: true })).toBe(0)
})

test('does not take a server that is still quarantined for one that knows the latest leases', async ({ skip }) => {
  const { servers, useAt } = await setUp(skip)
  await useAt(0, useLease(HOUR_MS))
  clocks.set({ wall: 29 * DAY_MS })
  const restarted = servers.slice(0, 2)
  await Promise.all(restarted.map((server) => server.restart({ keepData: true })))
  const admission = new VoterAdmission(VOTER_KEY, systemClock)
  const toNode = (server: RedisServer) => ({ label: `${server.port}`, store: { command: (args: string[]) => server.command(...args) } })
  admission.nodes = servers.map(toNode) as never
  // One after the other, so that the second sees a current record on the first.
  for (const node of admission.nodes.slice(0, 2)) await admission.admit(node)
  for (const server of restarted) {
    expect(Number(await server.command('HGET', VOTER_KEY, 'until')) - Date.now() - 29 * DAY_MS).toBeGreaterThan(0.9 * HOUR_MS)
  }
})

test.for(listRecorded('voters'))('counts the lease in the recorded data of $commit, until it has ended', async (release, { skip }) => {
  const { servers, useAt, restartAt } = await setUp(skip)
  const clients = await Promise.all(servers.map(({ port }) => BareRedis.connect({ port })))
  onTestFinished(() => {
    for (const client of clients) client.close()
  })
  const { records } = await getRecording(release, 'voters', async () => {
    await useAt(0, useLease(HOUR_MS), requireRelease(release, '.').createLocksmith)
    return { records: await Promise.all(clients.map(async (client) => (await readKeys(client))[VOTER_KEY] as Key)) }
  })
  for (const [index, client] of clients.entries()) {
    await load(client, { [VOTER_KEY]: records[index] as Key })
    // With the recorded run ID, the server would count as restarted.
    await client.command('HSET', VOTER_KEY, 'run', await readRunId(client))
  }

  // Versions before 3.4.0 list no leases, and go on using one for a day after they have announced it. Later ones mark such a record.
  const { leases, marked } = (records[0] as Key).value as Record<string, string>
  const inUseForMs = leases === undefined || marked !== undefined ? DAY_MS : 0
  await useAt(HOUR_MS, lockBriefly)
  expect(await restartAt(inUseForMs + HOUR_MS, [0])).toBe(60)
  expect(await restartAt(2 * DAY_MS, [1])).toBe(0)
})

const released = requireRelease(V3_5_3, '.').createLocksmith

test('counts the lease that 3.5.3 has announced again, until it has ended', async ({ skip }) => {
  const { useAt, restartAt } = await setUp(skip)
  await useAt(0, useLease(HOUR_MS))
  await useAt(10 * DAY_MS, useLease(HOUR_MS), released)
  await useAt(10 * DAY_MS + HOUR_MS, lockBriefly)
  expect(await restartAt(10 * DAY_MS + HOUR_MS, [0])).toBe(60)
  expect(await restartAt(12 * DAY_MS, [1])).toBe(0)
})

test('3.5.3 quarantines a server for a lease of this version', async ({ skip }) => {
  const { useAt, restartAt } = await setUp(skip)
  await useAt(0, useLease(HOUR_MS))
  await restartAt(0, [0])
  await restartAt(0, [1])
  expect(await restartAt(0, [2], { create: released })).toBe(60)
})
