/** Conformance cases for `write()` and `prune()`. */

import assert from 'node:assert/strict'
import { assertCount, type BackendCase, createUpdate, MAX_WRITE_RECORDS } from '../fixture.js'

const MAX_KEY_BYTES = 3_072
const MAX_VALUE_BYTES = 7_000_000
/** Collations, patterns or quoting would confuse or reorder these. */
const SIMILAR_KEYS = [
  'a',
  'A',
  'a ',
  'B',
  'ä',
  'a\u0308',
  'ss',
  'ß',
  '1',
  '01',
  '%',
  '_',
  '.*',
  "'",
  '\\"',
  '\\\\',
  '$a',
  'a/b',
  '😀',
  '😁',
]

export const writeCases: BackendCase[] = [
  {
    name: 'writes and counts only the records that have their expected version',
    async run(fixture) {
      const inserts = fixture.createInserts(MAX_WRITE_RECORDS)
      const existing = inserts.filter((_, index) => index % 5 < 3)
      await fixture.write(existing)
      const versions = new Map(existing.map(({ key, version }) => [key, version]))
      // An existing record is inserted, updated, or expected to have its neighbor's version. A missing one is inserted or updated.
      const batch = inserts.map((record, index) => {
        const expectedVersion = [0, record.version, inserts[index - 1]?.version, 0, record.version][index % 5] as number
        return createUpdate(record, { expectedVersion })
      })
      const matching = batch.filter(({ key, expectedVersion }) => (versions.get(key) ?? 0) === expectedVersion)
      const expected = [...new Map([...existing, ...matching].map((record) => [record.key, record])).values()]
      assertCount(await fixture.backend.write(batch), matching.length)
      await fixture.assertStored(expected, batch)
      for (const record of batch.slice(0, 5)) assertCount(await fixture.backend.write([{ ...record, version: 1 }]), 0)
      await fixture.assertStored(expected, batch)
    },
  },
  {
    name: 'executes only one of two concurrent writes',
    async run(fixture) {
      for (let record of fixture.createInserts(5, { version: 0 })) {
        for (const kind of ['inserts', 'updates']) {
          const [ours, theirs] = [createUpdate(record), createUpdate(record)]
          const counts = await Promise.all([fixture.backend.write([ours]), fixture.peer.write([theirs])])
          assert.ok(counts[0] + counts[1] <= 1, `two ${kind} with the same expected version both succeeded`)
          record = counts[1] === 1 ? theirs : ours
          // A database may abort both.
          if (!counts.includes(1)) await fixture.write([record])
          await fixture.assertStored([record])
        }
      }
    },
  },
  {
    name: 'compares keys of up to 3,072 bytes byte by byte',
    async run(fixture) {
      const longKeys = ['a', 'b'].map((end) => end.padStart(MAX_KEY_BYTES - fixture.prefix.length, 'x'))
      const records = [...SIMILAR_KEYS, ...longKeys].map((name) => fixture.createInsert(name))
      await fixture.write(records)
      await fixture.assertStored(records)
      await fixture.assertScanned(records)
    },
  },
  {
    name: 'stores values of up to 7 MB unchanged',
    async run(fixture) {
      const text = `{"b": 1, "a": "\\u0000 \\\\ ' ? $1"}\né e\u0301 😀 `
      const value = 'x'.repeat(MAX_VALUE_BYTES - Buffer.byteLength(text)) + text
      // Together they exceed 16 MiB, a common limit for one reply.
      const records = fixture.createInserts(3, { value })
      for (const record of records) await fixture.write([record])
      await fixture.assertStored(records)
      await fixture.assertScanned(records)
      const shortened = records.map((record) => createUpdate(record, { value: text }))
      await fixture.write(shortened)
      await fixture.assertStored(shortened)
    },
  },
  {
    name: 'prunes only expired records',
    async run(fixture) {
      const { backend, nowMs } = fixture
      // A server that deletes records by itself does so at a time of its own choice.
      if (backend.prune === undefined) return
      const create = (name: string, expiresAtMs: number) => fixture.createInsert(name, { heldUntilMs: 0, expiresAtMs })
      const [expired, free, reused] = [create('expired', nowMs - 1), create('free', nowMs + 60_000), create('reused', nowMs - 1)]
      const extended = createUpdate(reused, { expiresAtMs: free.expiresAtMs })
      await fixture.write([expired, free, reused])
      // Another store may have pruned it already.
      const kept = (await backend.write([extended])) === 1 ? [free, extended] : [free]
      // Earlier runs may have left expired records.
      for (let runs = 0; runs < 1_000; runs++) if (!(await backend.prune(nowMs, 1_000))) break
      await fixture.assertStored(kept, [expired, free, reused])
    },
  },
  {
    name: 'does not prune a record that is written at the same time',
    async run(fixture) {
      const { backend, peer, nowMs } = fixture
      for (const record of fixture.createInserts(5, { heldUntilMs: 0, expiresAtMs: nowMs - 1 })) {
        if (peer.prune === undefined) return
        await fixture.write([record])
        const update = createUpdate(record, { expiresAtMs: nowMs + 60_000 })
        const [, count] = await Promise.all([peer.prune(nowMs, 1_000), backend.write([update])])
        if (count === 1) await fixture.assertStored([update])
      }
    },
  },
]
