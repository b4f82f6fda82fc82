/** The tests that run on each network file system. `alpha` and `beta` are its two clients. */

import { constants } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { until } from '../../support/util/until.js'
import { type FileSystem, type Locker, Network, TEST_TIMEOUT_MS } from './network.js'

/** No lease ends during a test. */
const LASTING = { stale: 3_600_000, update: 1_000 }
/** Shorter than the 30 seconds for which an NFS client caches the times of a directory, and far longer than a renewal on a loaded machine. */
const EXPIRING = { stale: 20_000, update: 1_000 }
export const WAIT = { timeoutMs: TEST_TIMEOUT_MS / 5, intervalMs: 200 }
const POLL = { timeout: WAIT.timeoutMs, interval: WAIT.intervalMs }
/** proper-lockfile rounds the first mtime of a process up to a second. */
const MTIME_ROUNDING_MS = 1_000
const CYCLES_PER_PROCESS = 25
const RACES = 20

/** @param addTests registers further tests on the same mounts */
export function describeFileSystem(title: string, fileSystem: FileSystem, addTests?: (network: Network) => void): void {
  describe(title, { timeout: TEST_TIMEOUT_MS }, () => {
    const network = new Network(fileSystem)
    testExclusion(network)
    testRecovery(network)
    testRestart(network)
    if (fileSystem.protocol === 'nfs') testNfs(network)
    addTests?.(network)

    test('the SQLite store refuses a directory on the mount, and creates nothing', async () => {
      const locker = await network.startLocker('alpha')
      await expect(locker.call('useSqliteStore', `${network.dir}/locks`)).rejects.toThrow(
        `the directory is on a network file system (${fileSystem.protocol.toUpperCase()})`,
      )
      expect(await network.list()).toEqual([])
    })
  })
}

function testExclusion(network: Network): void {
  test('the other client is refused, and learns the holder, although it has cached that the lock is free', async () => {
    const [holder, other] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    const file = `${network.dir}/data`
    expect(await other.call('check', file, LASTING)).toBe(false)
    expect(await holder.call('tryLock', file, { ...LASTING, metadata: 'first' })).toBe(true)
    expect(await other.call('tryLock', file, LASTING)).toBe(false)
    const identity = await holder.call('identify')
    await expect.poll(() => other.call('getHolder', file, LASTING), POLL).toMatchObject({ ...identity, metadata: 'first' })
    await holder.call('setMetadata', file, 'second')
    await expect.poll(() => other.call('getHolder', file, LASTING), POLL).toMatchObject({ ...identity, metadata: 'second' })
    await holder.call('release', file)
    await until(() => other.call('tryLock', file, LASTING), WAIT)
    await other.call('release', file)
    expect(await network.list()).toEqual([])
  })

  test.each(['halocksmith/lockfile', 'proper-lockfile'] as const)('loses no update in contention with %s', async (library) => {
    const lockers = await Promise.all([1, 2].flatMap(() => [network.startLocker('alpha'), network.startLocker('beta', library)]))
    const [counter = ''] = await network.kernel.run('bash', '-c', 'mktemp -p /run')
    await Promise.all(lockers.map((locker) => locker.call('count', `${network.dir}/data`, LASTING, counter, CYCLES_PER_PROCESS)))
    expect(await network.kernel.run('cat', counter)).toEqual([`${lockers.length * CYCLES_PER_PROCESS}`])
    expect(await getLosses(lockers)).toEqual([])
  })

  test('a holder of either library keeps its lock for twice stale, while the other client tries to acquire it', async () => {
    const start = (client: 'alpha' | 'beta') => Promise.all([network.startLocker(client), network.startLocker(client, 'proper-lockfile')])
    const [[ours, theirs], [ourWaiter, theirWaiter]] = await Promise.all([start('alpha'), start('beta')])
    // A file for each pair, so that no waiter refreshes the cache for another.
    await expectLongHolds([
      { file: `${network.dir}/ours-ours`, holder: ours, waiter: ourWaiter },
      { file: `${network.dir}/ours-theirs`, holder: ours, waiter: theirWaiter },
      { file: `${network.dir}/theirs-ours`, holder: theirs, waiter: ourWaiter },
    ])
  })
}

/** Each holder keeps its lock for twice `stale` against the attempts of its waiter, which gets the lock after the release. */
export async function expectLongHolds(pairs: readonly { file: string; holder: Locker; waiter: Locker }[]): Promise<void> {
  for (const { file, holder } of pairs) expect(await holder.call('tryLock', file, EXPIRING), file).toBe(true)
  for (const endMs = performance.now() + 2 * EXPIRING.stale; performance.now() < endMs; await delay(WAIT.intervalMs)) {
    for (const { file, waiter } of pairs) expect(await waiter.call('tryLock', file, EXPIRING), file).toBe(false)
  }
  expect(await getLosses(pairs.map(({ holder }) => holder))).toEqual([])
  for (const { file, holder, waiter } of pairs) {
    await holder.call('release', file)
    await until(() => waiter.call('tryLock', file, EXPIRING), WAIT)
  }
}

function testRecovery(network: Network): void {
  test('a killed holder is replaced on its own client without waiting for stale', async () => {
    const [holder, successor] = await Promise.all([network.startLocker('alpha'), network.startLocker('alpha')])
    const file = `${network.dir}/data`
    expect(await holder.call('tryLock', file, LASTING)).toBe(true)
    expect(await successor.call('tryLock', file, LASTING)).toBe(false)
    await holder.kill()
    expect(await successor.call('tryLock', file, LASTING)).toBe(true)
  })

  test.each([
    ['halocksmith/lockfile', 'halocksmith/lockfile'],
    ['halocksmith/lockfile', 'proper-lockfile'],
    ['proper-lockfile', 'halocksmith/lockfile'],
  ] as const)('a killed holder of %s is replaced by %s on the other client, after stale', async (first, second) => {
    const [holder, successor] = await Promise.all([network.startLocker('alpha', first), network.startLocker('beta', second)])
    const file = `${network.dir}/data`
    const options = { stale: 8_000 }
    const readLeaseMs = async () => Number(await network.kernel.run('date', '+%s%3N', '-r', `${network.serverDir}/data.lock`))
    expect(await holder.call('tryLock', file, options)).toBe(true)
    await holder.kill()
    const renewedAtMs = await readLeaseMs()
    await until(() => successor.call('tryLock', file, options), WAIT)
    expect(await readLeaseMs()).toBeGreaterThan(renewedAtMs + options.stale - MTIME_ROUNDING_MS)
  })

  test('of four processes that race for an abandoned lock, exactly one gets it', async () => {
    const holder = await network.startLocker('alpha')
    const racers = await Promise.all([1, 2].flatMap(() => [network.startLocker('alpha'), network.startLocker('beta')]))
    const files = Array.from({ length: RACES }, (_, index) => `${network.dir}/${index}`)
    const options = { stale: LASTING.stale }
    for (const file of files) expect(await holder.call('tryLock', file, options)).toBe(true)
    await holder.kill()
    // The leases end, while that of a winner cannot.
    await network.kernel.run('find', network.serverDir, '-mindepth', '1', '-exec', 'touch', '-m', '-d', '-2 hours', '{}', '+')
    for (const [index, file] of files.entries()) {
      // Each client now has the abandoned lock in its cache. Each process is the first to start in some race.
      for (const racer of racers) await until(async () => !(await racer.call('check', file, options)), WAIT)
      const order = [...racers.slice(index % racers.length), ...racers.slice(0, index % racers.length)]
      const race = () => Promise.all(order.map((racer) => racer.call('tryLock', file, options)))
      const outcomes = await race()
      const winners = order.filter((_, position) => outcomes[position])
      expect(await Promise.all(winners.map((winner) => winner.call('hasOwnerFile', file))), file).toEqual([true])
      expect(await race(), file).not.toContain(true)
    }
  })
}

function testRestart(network: Network): void {
  test('a holder keeps its lock through a restart of the server that is shorter than stale', async () => {
    const [holder, waiter] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    const file = `${network.dir}/data`
    const readLease = () => network.kernel.run('date', '+%s%N', '-r', `${network.serverDir}/data.lock`).then(String)
    expect(await holder.call('tryLock', file, LASTING)).toBe(true)
    expect(await waiter.call('tryLock', file, LASTING)).toBe(false)
    let attempt: Promise<unknown> | undefined
    let lease = ''
    await network.restartServer(async () => {
      attempt = waiter.call('tryLock', file, LASTING).catch((error) => error.code)
      await delay(2 * LASTING.update)
      lease = await readLease()
    })
    expect(await attempt).toBe(false)
    await until(async () => (await readLease()) !== lease, WAIT)
    expect([await waiter.call('tryLock', file, LASTING), await getLosses([holder])]).toEqual([false, []])
    await holder.call('release', file)
    await until(() => waiter.call('tryLock', file, LASTING), WAIT)
  })

  test('after an outage that is longer than stale, a second holder does not go unnoticed', async () => {
    const [holder, waiter] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    const file = `${network.dir}/data`
    const options = { stale: 4_000, update: 1_000 }
    expect(await holder.call('tryLock', file, options)).toBe(true)
    let attempt: Promise<unknown> | undefined
    await network.restartServer(async () => {
      await delay(options.stale + options.update)
      attempt = waiter.call('tryLock', file, options).catch((error) => error.code)
    })
    const outcome = await attempt
    // Either client can be the first to reach the server. A renewal that was under way can also end the hold of the successor.
    if (outcome === true) await until(async () => (await getLosses([holder, waiter])).length > 0, WAIT)
    else expect(outcome).toBe(false)
  })
}

function testNfs(network: Network): void {
  test('a listing that fails with ESTALE, also when it is repeated, ends in ELOCKED', async () => {
    const [holder, other] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    const file = `${network.dir}/data`
    expect(await holder.call('tryLock', file, LASTING)).toBe(true)
    const outcome = await other.call('tryLockWithStaleListings', file, LASTING, network.dir, network.serverDir)
    expect(outcome).toEqual({ isAcquired: false, errnos: [-constants.errno.ESTALE] })
  })
}

async function getLosses(lockers: readonly Locker[]): Promise<string[]> {
  return (await Promise.all(lockers.map((locker) => locker.call('getLosses')))).flat()
}
