import fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { EntryListCodec } from '../../../../../src/store/engine/documents/entry-list-codec.js'

type Fields = [id: string, info: string, ticket: number]

const fromFields = ([id, info, ticket]: Fields) => ({ claim: { id }, info, ticket })
const toFields = ({ claim, info, ticket }: ReturnType<typeof fromFields>): Fields => [claim.id, info, ticket]

test('agrees with JSON, whatever list it has seen before', () => {
  const info = fc.constantFrom('', '"', '\\', '],[', '"],["a', '\\"]', '\n\u2028', '\ud800')
  const fields = fc.tuple(fc.constantFrom('a', 'b', 'c', 'd', 'e'), info, fc.constantFrom(1, 12, 1.5e-7))
  const edit = fc.record({ start: fc.nat(8), removed: fc.nat(2), added: fc.array(fields, { maxLength: 4 }), isLocal: fc.boolean() })
  fc.assert(
    fc.property(fc.array(edit, { maxLength: 15 }), (edits) => {
      const codec = new EntryListCodec(toFields, fromFields)
      let entries: ReturnType<typeof fromFields>[] = []
      for (const { start, removed, added, isLocal } of edits) {
        entries.splice(start, removed, ...added.map(fromFields))
        const text = JSON.stringify(entries.map(toFields))
        if (isLocal) expect(codec.encode(entries)).toBe(text)
        if (isLocal || entries.length === 0) continue
        entries = codec.decode(`${text},"last":[1]}`)
        expect([JSON.stringify(entries.map(toFields)), codec.textLength]).toEqual([text, text.length])
      }
    }),
    { seed: 7, numRuns: 300 },
  )
})

test('converts only the entries that have changed', () => {
  const [encodeEntry, decodeEntry] = [vi.fn(toFields), vi.fn(fromFields)]
  const codec = new EntryListCodec(encodeEntry, decodeEntry)
  const list = Array.from({ length: 100 }, (_, i): Fields => [`a.${i}`, '', i])
  codec.decode(JSON.stringify(list))
  decodeEntry.mockClear()
  const entries = codec.decode(JSON.stringify([...list.slice(5), ['b.1', '', 100]]))
  // The first entry is parsed to find its position in the previous list.
  expect(decodeEntry.mock.calls.map(([[id]]) => id)).toEqual(['a.5', 'b.1'])
  entries.splice(50, 2, fromFields(['c.1', '', 101]))
  codec.encode(entries)
  expect(encodeEntry).toHaveBeenCalledOnce()
})

test.each(['', '[', '[["a","",1]', '[["a","",1],', '[["a","]]'])('rejects the truncated list %j', (text) => {
  expect(() => new EntryListCodec(toFields, fromFields).decode(text)).toThrow(SyntaxError)
})
