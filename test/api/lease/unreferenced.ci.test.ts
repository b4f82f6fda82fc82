import { expect, test } from 'vitest'
import { useWorkers } from '../../support/processes/processes.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** A lock is held until its release, whether or not anything references it or its locksmith. */

const NAMES = ['one', 'permit', 'restored', 'running', 'single', 'two']

describeEachStore(
  (store) => {
    const spawnWorker = useWorkers()

    test('a garbage-collected lock of a garbage-collected locksmith stays held and renewed', async () => {
      const env = { LOCKS: `${store.url}` }
      const worker = spawnWorker('dropped-locks.cjs', {}, { execArgv: ['--expose-gc'], env })
      await worker.next('collected', 30_000)

      const renewed = new Set<string>()
      // A store that detects process exit has no lease to renew.
      const isRenewed = () => store.scope === 'machine' || NAMES.every((name) => renewed.has(name))
      await until(async () => {
        worker.send('report' as never)
        const report = await worker.next('report')
        expect(report.incidents).toEqual([])
        for (const name of report.renewed) renewed.add(name)
        return isRenewed()
      })

      const { held } = await store.create().query()
      expect(held.map(({ name }) => name).sort()).toEqual(NAMES)
    })
  },
  ['machine', 'network'],
)
