/** Conformance cases for `read()`, `scan()` and the server's clock. */

import assert from 'node:assert/strict'
import { monotonicMs, wallMs } from '../../../../util/time/native-timers.js'
import { CLOCK_ERROR_MS, delay, MAX_CLOCK_DRIFT } from '../../time.js'
import { type BackendCase, createUpdate, MAX_READ_KEYS, readTimeMs } from '../fixture.js'

/** Less than the offset of any time zone. */
const MAX_CLOCK_OFFSET_MS = 1_800_000
/** Includes a step of a clock that counts whole seconds. */
const CLOCK_SAMPLING_MS = 1_100

export const readCases: BackendCase[] = [
  {
    name: 'reads 500 keys and scans 501 records at once',
    async run(fixture) {
      const records = fixture.createInserts(MAX_READ_KEYS + 3)
      await fixture.write([...records].reverse())
      await fixture.assertStored(records.slice(0, MAX_READ_KEYS))
      await fixture.assertScanned(records.slice(1, -1), records[1]?.key)
    },
  },
  {
    name: 'scans only held records, and applies the limit to those',
    async run(fixture) {
      const { nowMs } = fixture
      const records = fixture.createInserts(4, { heldUntilMs: 0 })
      await fixture.write(records)
      const updates = records.map((record, index) => createUpdate(record, { heldUntilMs: nowMs + (index < 2 ? -1 : 60_000) }))
      await fixture.write(updates)
      await fixture.assertScanned(updates.slice(2))
      await fixture.assertStored(updates)
    },
  },
  {
    name: 'reads one clock for all processes, in milliseconds since the Unix epoch',
    async run({ backend, peer, nowMs }) {
      assert.ok(Math.abs(nowMs - wallMs()) < MAX_CLOCK_OFFSET_MS, `nowMs is ${nowMs}, but the Unix time is ${wallMs()} ms`)
      // Each reply bounds the offset between the two clocks. A slow reply only widens its bounds.
      let [minOffsetMs, maxOffsetMs] = [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY]
      const startMs = monotonicMs()
      while (monotonicMs() - startMs < CLOCK_SAMPLING_MS) {
        for (const reader of [backend, peer]) {
          const sentMs = monotonicMs()
          const timeMs = await readTimeMs(reader)
          minOffsetMs = Math.max(minOffsetMs, timeMs - monotonicMs())
          maxOffsetMs = Math.min(maxOffsetMs, timeMs - sentMs)
        }
        const errorMs = Math.round(minOffsetMs - maxOffsetMs)
        const toleranceMs = CLOCK_ERROR_MS + MAX_CLOCK_DRIFT * (monotonicMs() - startMs)
        assert.ok(errorMs <= toleranceMs, `nowMs is off by ${errorMs} ms. It must come from one clock, and be neither rounded nor cached`)
        await delay(30)
      }
    },
  },
]
