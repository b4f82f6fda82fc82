import { once } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { LeaseManager } from '../../../src/lease/lease-manager.js'
import { CompactingMap } from '../../../src/util/collections/compacting-map.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

describeEachStore((store) => {
  describe.each([50, 500])('close() with %i running callbacks', (length) => {
    test.each([
      ['locks', 0],
      ['locks', 60_000],
      ['a semaphore', 0],
    ])('of %s and a drainMs of %i visits each lease only a few times', async (kind, drainMs) => {
      const locksmith = store.create()
      const work = new AbortController()
      const finished = once(work.signal, 'abort')
      let runningCount = 0
      const run = () => {
        runningCount += 1
        return finished
      }
      const calls = Promise.allSettled(
        Array.from({ length }, (_, i) => (kind === 'locks' ? locksmith.using(`k${i}`, run) : locksmith.semaphore('s', length).using(run))),
      )
      await until(() => runningCount === length)
      const listings = vi.spyOn(CompactingMap.prototype, 'values')
      const lookups = vi.spyOn(LeaseManager.prototype, 'isTracking')
      onTestFinished(() => void vi.restoreAllMocks())
      const closing = locksmith.close({ drainMs })
      work.abort()
      await Promise.all([closing, calls])
      const visitCount = listings.mock.results.reduce((sum, { value }) => sum + value.length, lookups.mock.calls.length)
      expect(visitCount / length).toBeLessThan(20)
    })
  })
})
