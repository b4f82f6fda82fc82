import { expect, onTestFinished, test, vi } from 'vitest'
import type { DocumentUpdate } from '../../../../../src/store/engine/documents/backend.js'
import type { RowStorage, WriteOutcomes } from '../../../../../src/store/engine/optimistic/row-storage.js'
import { RowUpdater } from '../../../../../src/store/engine/optimistic/row-updater.js'
import { ServerClock } from '../../../../../src/store/engine/optimistic/server-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'

/** How an update continues after a round that did not settle it. */

const HOUR_MS = 3_600_000
const LOST: WriteOutcomes = { versions: new Map(), guarded: new Set() }
const GUARDED: WriteOutcomes = { versions: new Map(), guarded: new Set(['k']) }

function setUp({ isReserved = false, failedWrites = [] as WriteOutcomes[] }) {
  const serverClock = new ServerClock(HOUR_MS)
  const steps: string[] = []
  const ranksMs: number[] = []
  const storage: RowStorage = {
    checksGuard: true,
    async read([request]) {
      steps.push(request?.reservation ? 'reserve' : 'read')
      if (request?.reservation) ranksMs.push(request.reservation.rankMs - Date.now())
      serverClock.recordSample(Date.now(), systemClock.now())
      return new Map([['k', { version: 1, document: { state: 'old' }, isReserved }]])
    },
    async write() {
      steps.push('write')
      return failedWrites.shift() ?? { versions: new Map([['k', 2]]), guarded: new Set() }
    },
  }
  const updater = new RowUpdater(storage, serverClock)
  onTestFinished(() => updater.close())
  const update = (renewalCount = 0, fields: Partial<DocumentUpdate<void>> = {}) => {
    const times = { expiresAtMs: Date.now() + HOUR_MS, writeDeadlineMs: Date.now() + HOUR_MS }
    const result = { result: undefined, document: { state: 'new' }, isInUse: true, mayBeGuarded: false, newToken: undefined, messages: [] }
    return updater.update('k', () => ({ ...result, ...times, ...fields }), { size: 1, renewalCount, collect: vi.fn() })
  }
  return { steps, ranksMs, update }
}

test('does not write a row that another process has reserved, until it has a reservation of its own', async () => {
  const { steps, update } = setUp({ isReserved: true })
  await update()
  expect(steps).toEqual(['read', 'read', 'reserve', 'write'])
})

test.each([
  ['another process', LOST, 'reserve'],
  ['a guard', GUARDED, 'read'],
])('after two writes have failed because of %s, reserves the row only if that can help', async (_, outcomes, step) => {
  const { steps, update } = setUp({ failedWrites: [outcomes, outcomes] })
  await update()
  expect(steps).toEqual(['read', 'write', 'read', 'write', step, 'write'])
})

test.each([
  ['a renewal', 1, {}, true],
  ['a handoff', 0, { newToken: 7, messages: [{ session: 's', payload: '' }] }, true],
  ['the grant of a free lock', 0, { newToken: 7 }, false],
])('the reservation of %s precedes older ones only if it is urgent', async (_, renewalCount, fields, isUrgent) => {
  const { ranksMs, update } = setUp({ failedWrites: [LOST, LOST] })
  await update(renewalCount, fields)
  expect(ranksMs.map((rankMs) => rankMs < -HOUR_MS / 2)).toEqual([isUrgent])
})
