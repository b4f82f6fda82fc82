/** A result is cached from the end of its callback, also if an outage delays the release that stores it. */

import { expect, test } from 'vitest'
import { getResultTtlMs } from '../../../src/locksmith/locksmith.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

const KEEP_MS = 900_000
/** Both cache a result for {@link KEEP_MS}, because a job may start a tenth of its interval early. */
const JOBS = Object.entries({ kept: { keepMs: KEEP_MS }, scheduled: { everyMs: 1_000_000 } })
/** A release resolves when it has failed for five seconds. A database's time is known only to within a round trip. */
const MIN_OUTAGE_MS = 3_000
const ROUNDING_MS = 20

async function inOutage(proxies: readonly Pick<TcpProxy, 'refuse' | 'resetConnections' | 'accept'>[], release: () => Promise<unknown>) {
  for (const proxy of proxies) {
    proxy.refuse()
    proxy.resetConnections()
  }
  await release()
  await Promise.all(proxies.map((proxy) => proxy.accept()))
}

async function expectToEndOnTime(calledAtMs: number, getTtlMs: () => Promise<number>): Promise<void> {
  await until(async () => (await getTtlMs()) > KEEP_MS / 2, { description: 'the release has arrived', timeoutMs: 25_000 })
  const ttlMs = await getTtlMs()
  expect(ttlMs).toBeLessThan(KEEP_MS - MIN_OUTAGE_MS)
  expect(ttlMs).toBeGreaterThan(KEEP_MS - (performance.now() - calledAtMs) - ROUNDING_MS)
}

describeEachStore(
  (store) => {
    test('an outage at the end of a run does not postpone the next run', async () => {
      const url = new URL(store.url)
      const proxy = await TcpProxy.start(Number(url.port))
      url.port = String(proxy.port)
      const [locksmith, observer] = [store.create({ url: url.href, onWarning() {} }), store.create()]
      await Promise.all([locksmith, observer].map((each) => each.using('connect', () => {})))
      const calledAtMs = performance.now()
      const finishers: (() => void)[] = []
      const runs = JOBS.map(([name, options]) => locksmith.once(name, options, () => new Promise<void>((end) => finishers.push(end))))
      await until(() => finishers.length === JOBS.length)
      await inOutage([proxy], () => {
        for (const finish of finishers) finish()
        return Promise.all(runs)
      })
      for (const [name] of JOBS) await expectToEndOnTime(calledAtMs, () => getResultTtlMs(observer, name))
    })

    // A quorum caches no results.
    if (store.redis)
      test('the outage of a quorum does not extend minHoldMs', async ({ skip }) => {
        const quorum = await startQuorumServers(3, skip)
        const { proxies, nodes } = await quorum.startProxies()
        const [locksmith, observer] = [quorum.createLocksmith({ nodes, onWarning() {} }), quorum.createLocksmith()]
        const calledAtMs = performance.now()
        const lock = await locksmith.acquire('kept', { minHoldMs: KEEP_MS })
        await inOutage(proxies, () => lock.release())
        await expectToEndOnTime(calledAtMs, async () => (await observer.query({ name: 'kept' })).held[0]?.expiresInMs ?? 0)
      })
  },
  ['network'],
)
