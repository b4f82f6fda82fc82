import fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeLock } from '../../../../../src/store/engine/documents/state-codec.js'
import { decodeRecord } from '../../../../../src/store/engine/records/record-codec.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { anyTextOf, damagedJson, fuzzParams } from '../../../../support/util/fuzz.js'

/** A damaged row is decoded, or fails with a documented error that does not quote it. All databases share the format of the document. */

const NOW_MS = 1_000
const HEADER = { v: 1, writes: [2, 1], heldUntil: 9_000 }
const QUEUE = [[4, 900, 950, 'sesame.2', '["web",1]', 5_000, 0, 2]]

const createState = (pools: string) => ({
  held: [
    [1, 500, 9_000, 0, 0, 'pools.1', JSON.stringify(['*', 0, { a: '["web",1]' }, pools]), 5_000, 0, 0, 3, 10],
    [7, 800, 5_800, 0, 1, 'sesame.1', '["web",1]', 5_000, 0, 0, 1, 10],
  ],
  withdrawn: [['sesame.3', 2_000]],
  outcome: { text: 'r"sesame"', ticket: 3, untilMs: 2_000, keptUntilMs: 3_000 },
  guard: 7,
  last: [7, 4, 800],
})
const STATE = createState('-500:0;a2 100:100;a1')

const [header, state, queue] = [HEADER, STATE, QUEUE].map((part) => JSON.stringify(part))
const join = (parts: { header?: string; state?: string; queue?: string }): string =>
  `${parts.header ?? header}\n${NOW_MS} ${parts.state ?? state}\n${parts.queue ?? queue}`

function decode(value: string) {
  const { document, failure } = decodeRecord({ key: 'orders', version: 2, value, reservedUntilMs: 0 })
  if (failure !== undefined) throw failure
  return decodeLock('orders', document, NOW_MS)
}

test('the undamaged record is decoded', () => {
  const { holders, queue: waiters } = decode(join({}))
  expect([...holders, ...waiters].map(({ claim }) => claim.id)).toEqual(['pool.400', 'pool.500', 'sesame.1', 'sesame.2'])
})

test('a damaged record is decoded, or its error names the lock and reveals no contents', () => {
  const values = fc.oneof(
    damagedJson(HEADER).map((header) => join({ header })),
    damagedJson(STATE).map((state) => join({ state })),
    damagedJson(QUEUE).map((queue) => join({ queue })),
    anyTextOf([...' :;-az1,'], 12).map((pools) => join({ state: JSON.stringify(createState(pools)) })),
  )
  const property = fc.property(values, (value) => {
    try {
      decode(value)
    } catch (error) {
      expect(error).toBeInstanceOf(StoreFailure)
      expect(error).toMatchObject({ message: expect.stringContaining('"orders"') })
      expect(`${(error as Error).message} ${(error as Error).cause}`).not.toContain('sesame')
    }
  })
  fc.assert(property, fuzzParams(1_000))
})
