/** Conformance cases for `reserve()`. */

import assert from 'node:assert/strict'
import type { RecordReservation } from '../../../../store/index.js'
import { assertCount, type BackendCase, type BackendFixture, createUpdate, createVersion } from '../fixture.js'

function createReservation(nowMs: number, fields?: Partial<RecordReservation>): RecordReservation {
  const times = { nowMs, untilMs: nowMs + 2_000, horizonMs: nowMs + 4_000, rankMs: nowMs, yieldsBeforeMs: nowMs - 100 }
  return { version: createVersion(), owner: 1, ...times, ...fields }
}

async function assertReservedUntil({ peer }: BackendFixture, key: string, expectedMs: number): Promise<void> {
  const actualMs = (await peer.read([key], true)).records[0]?.reservedUntilMs
  assert.equal(actualMs, expectedMs, `reservedUntilMs must be ${expectedMs}, not the ${typeof actualMs} ${actualMs}`)
}

export const reservationCases: BackendCase[] = [
  {
    name: 'reserves an existing record under a new version, until the next write',
    async run(fixture) {
      const { backend, nowMs } = fixture
      const [record, reservation] = [fixture.createInsert('reserved'), createReservation(nowMs)]
      assert.ok(!(await backend.reserve(record.key, reservation)), 'a missing record must not be reserved')
      await fixture.write([record])
      assert.ok(await backend.reserve(record.key, reservation), 'a record without a reservation must be reserved')
      const reserved = { ...record, version: reservation.version }
      await fixture.assertStored([reserved])
      assertCount(await fixture.peer.write([createUpdate(record)]), 0)
      await assertReservedUntil(fixture, record.key, reservation.untilMs)
      await fixture.write([createUpdate(reserved)])
      await assertReservedUntil(fixture, record.key, 0)
    },
  },
  {
    name: 'refuses a reservation only while that of another owner has precedence',
    async run(fixture) {
      const { backend, peer, nowMs } = fixture
      const first = createReservation(nowMs)
      const createRival = (rankMs: number, atMs = nowMs) => createReservation(atMs, { owner: 2, rankMs })
      const attempts: [string, RecordReservation, boolean][] = [
        ['with a larger rank', createRival(nowMs + 1), false],
        ['with a rank of yieldsBeforeMs', createRival(first.yieldsBeforeMs), false],
        ['with a rank below yieldsBeforeMs', createRival(first.yieldsBeforeMs - 1), true],
        ['of the same owner', createReservation(nowMs + 1), true],
        ['after the first has ended', createRival(nowMs, first.untilMs + 1), true],
        ['after the clock was set back', createRival(nowMs, nowMs - 60_000), true],
      ]
      for (const [description, second, isAccepted] of attempts) {
        const record = fixture.createInsert(description)
        await fixture.write([record])
        await backend.reserve(record.key, first)
        const message = `a second reservation ${description} must be ${isAccepted ? 'accepted' : 'refused'}`
        assert.equal(await peer.reserve(record.key, second), isAccepted, message)
        await fixture.assertStored([{ ...record, version: (isAccepted ? second : first).version }])
      }
    },
  },
  {
    name: 'does not undo a write with a concurrent reservation',
    async run(fixture) {
      const { backend, peer, nowMs } = fixture
      for (const record of fixture.createInserts(10)) {
        await fixture.write([record])
        const update = createUpdate(record)
        const [, count] = await Promise.all([peer.reserve(record.key, createReservation(nowMs)), backend.write([update])])
        const [stored] = (await peer.read([record.key], true)).records
        assert.equal(stored?.value, (count === 1 ? update : record).value, 'the record must have the value of its last write')
      }
    },
  },
]
