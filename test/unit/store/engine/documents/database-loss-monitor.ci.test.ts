import { beforeEach, expect, test, vi } from 'vitest'
import type { Apply } from '../../../../../src/store/engine/documents/backend.js'
import type { ServerIdentity } from '../../../../../src/store/engine/documents/server-identity.js'
import { type LossMonitor, ONLY_SERVER } from '../../../../../src/store/loss-monitor.js'
import { type DocumentStoreFixture, openDocumentStore } from '../../../../support/store/documents.js'
import { MemoryBackend } from '../../../../support/store/memory-backend.js'

const GRACE_MS = 30_000

/** A database whose server has failed over whenever its stamp changes. */
class StampedBackend extends MemoryBackend {
  stamp = 'first'
  /** By how much the server's time may be later than the snapshot's. */
  uncertaintyMs = 0
  readonly identity: ServerIdentity = {
    describe: vi.fn(async () => ({ stamp: this.stamp })),
    hidesRestart: () => false,
    isSameRun: (record, server) => record.server.stamp === server.stamp,
    findLoss: (record, server) => (record.server.stamp === server.stamp ? undefined : { cause: 'failover' }),
  }

  override update<Result>(name: string, apply: Apply<Result>): Promise<Result> {
    this.identity.observer?.onStamp(this.stamp)
    return super.update(name, (snapshot) => {
      const interval = { earliestMs: snapshot.nowMs, latestMs: snapshot.nowMs + this.uncertaintyMs, localMs: documents.clock.now() }
      return apply(this.uncertaintyMs === 0 ? snapshot : { ...snapshot, interval })
    })
  }
}

let documents: DocumentStoreFixture
let backend: StampedBackend
let monitor: LossMonitor

beforeEach(() => {
  documents = openDocumentStore(StampedBackend)
  backend = documents.backend as StampedBackend
  monitor = documents.store.lossMonitor as LossMonitor
})

const check = () =>
  monitor.check(ONLY_SERVER, { graceMs: GRACE_MS, remembered: undefined, refusedMs: 0, verifiedStamp: undefined, isRoutine: false })

test('a new database has no grace period, and its server is described only once', async () => {
  const report = await check()
  expect(report).toMatchObject({ record: { server: { stamp: 'first' } }, pause: undefined })
  expect(await check()).toEqual(report)
  expect(backend.identity.describe).toHaveBeenCalledOnce()
  expect(await monitor.findGracePeriod()).toBeUndefined()
})

test.each([0, 500])('a failover begins a whole grace period if the time of the server is uncertain by %i ms', async (uncertaintyMs) => {
  const before = await check()
  Object.assign(backend, { stamp: 'second', uncertaintyMs })
  const after = await check()
  const period = { cause: 'failover', remainingMs: GRACE_MS + uncertaintyMs }
  expect(after?.stamp).not.toBe(before?.stamp)
  expect(after?.pause).toMatchObject(period)
  expect(await monitor.findGracePeriod()).toEqual(period)
})
