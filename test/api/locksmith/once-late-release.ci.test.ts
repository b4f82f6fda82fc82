/** A result is cached from the end of its callback, also if an outage delays the release that stores it. */

import { expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { getResultTtlMs } from '../../../src/locksmith/locksmith.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

const KEEP_MS = 900_000
/** Both cache a result for {@link KEEP_MS}, because a job may start a tenth of its interval early. */
const JOBS = Object.entries({ kept: { keepMs: KEEP_MS }, scheduled: { everyMs: 1_000_000 } })
/** `once()` resolves when its release has failed for five seconds. A database's time is known only to within a round trip. */
const MIN_OUTAGE_MS = 3_000
const ROUNDING_MS = 20

async function expectResultsToEndOnTime(
  locksmith: Locksmith,
  observer: Locksmith,
  proxies: readonly Pick<TcpProxy, 'refuse' | 'resetConnections' | 'accept'>[],
): Promise<void> {
  await Promise.all([locksmith, observer].map((each) => each.using('connect', () => {})))
  const calledAtMs = performance.now()
  const finishers: (() => void)[] = []
  const runs = JOBS.map(([name, options]) => locksmith.once(name, options, () => new Promise<void>((resolve) => finishers.push(resolve))))
  await until(() => finishers.length === JOBS.length)
  for (const proxy of proxies) {
    proxy.refuse()
    proxy.resetConnections()
  }
  for (const finish of finishers) finish()
  await Promise.all(runs)
  await Promise.all(proxies.map((proxy) => proxy.accept()))
  for (const [name] of JOBS) {
    await until(async () => (await getResultTtlMs(observer, name)) > 0, { description: 'the result is stored', timeoutMs: 25_000 })
    const ttlMs = await getResultTtlMs(observer, name)
    expect(ttlMs, name).toBeLessThan(KEEP_MS - MIN_OUTAGE_MS)
    expect(ttlMs, name).toBeGreaterThan(KEEP_MS - (performance.now() - calledAtMs) - ROUNDING_MS)
  }
}

describeEachStore(
  (store) => {
    test('an outage at the end of a run does not postpone the next run', async () => {
      const url = new URL(store.url)
      const proxy = await TcpProxy.start(Number(url.port))
      url.port = String(proxy.port)
      await expectResultsToEndOnTime(store.create({ url: url.href, onWarning() {} }), store.create(), [proxy])
    })

    if (store.redis)
      test('nor does the outage of a quorum', async ({ skip }) => {
        const quorum = await startQuorumServers(3, skip)
        const { proxies, nodes } = await quorum.startProxies()
        await expectResultsToEndOnTime(quorum.createLocksmith({ nodes, onWarning() {} }), quorum.createLocksmith(), proxies)
      })
  },
  ['network'],
)
