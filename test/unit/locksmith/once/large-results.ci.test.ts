import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { encodeResult } from '../../../../src/locksmith/once/result-codec.js'
import { MemoryStore } from '../../../../src/memory.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'

// A result is refused before it reaches the store, so these tests need only one store.

const root = fileURLToPath(new URL('../../../..', import.meta.url))

const SPARSE_ARRAY = 'Object.assign([], { 2_000_000_000: 1 })'

describe('with a heap of 256 MB, a result of 40 MB or more reaches its caller with a warning, and the job counts as run', () => {
  const inContainers = (value: string) => [value, `{ a: [{ b: { c: [${value}] } }] }`, `new Map([['€', ${value}]])`]

  test.each([
    ['text', inContainers("bytes.toString('latin1')")],
    ['text that JSON escapes', inContainers("'\\0'.repeat(bytes.length)")],
    ['a Buffer', inContainers('bytes')],
    ['an ArrayBuffer', inContainers('bytes.buffer')],
    ['a Uint8Array', inContainers('new Uint8Array(bytes.buffer)')],
    ['other views', ['DataView', 'Int32Array', 'Float64Array', 'BigInt64Array'].map((type) => `new ${type}(bytes.buffer)`)],
    ['many small Buffers', inContainers('Array.from({ length: 40_000 }, (_, i) => bytes.subarray(i * 1_000, (i + 1) * 1_000))')],
    ['many rows with a tiny Buffer', ['Array.from({ length: 720_000 }, (_, id) => ({ id, flag: bytes.subarray(id, id + 1) }))']],
    [
      'shared references',
      [40, 3_000, 20_000].map((length) => `Array.from({ length: ${length} }).reduce((next) => ({ a: next, b: next }), {})`),
    ],
    ['an array with a large index', [...inContainers(SPARSE_ARRAY), `[1n, ${SPARSE_ARRAY}]`]],
    ['a Set of millions', ['new Set(Array(3_000_000).keys())']],
    ['a Buffer beside a BigInt, or from toJSON()', ['{ bytes, id: 1n }', '{ toJSON: () => ({ bytes }) }']],
  ])('%s', { timeout: 180_000 }, async (_, expressions) => {
    const program = `
      import { randomBytes } from 'node:crypto'
      import { createLocksmith } from 'halocksmith'
      import { MemoryStore } from 'halocksmith/memory'

      const bytes = randomBytes(40_000_000)
      const options = { everyMs: 3_600_000, ttlMs: 600_000 }
      for (const create of [${expressions.map((expression) => `() => (${expression})`)}]) {
        const locksmith = createLocksmith({ store: new MemoryStore(), onWarning: ({ code }) => console.log(code) })
        const result = create()
        console.log('received:', result === await locksmith.once('job', options, () => result))
        console.log('ran again:', (await locksmith.tryOnce('job', options, () => {})).ran)
        await locksmith.close()
      }`
    const args = ['--max-old-space-size=256', '--input-type=module', '--eval', program]
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root, env: {} })
    expect(stdout).toBe('ONCE_RESULT\nreceived: true\nran again: false\n'.repeat(expressions.length))
  })
})

test.each<[string, () => unknown]>([
  ['the longest string', () => 'a'.repeat(1_048_574)],
  ['a string that is too long', () => 'a'.repeat(1_048_575)],
  ['the longest Buffer', () => Buffer.alloc(524_275)],
  ['a Buffer that is too long', () => ({ file: randomBytes(600_000) })],
  ['a typed array that is too long', () => new Float32Array(new Uint8Array(randomBytes(800_000)).buffer)],
  ['40 MB that compress well', () => new ArrayBuffer(40_000_000)],
  ['a Map of text that compresses well', () => new Map([['text', 'a😀\n'.repeat(2_000_000)]])],
  ['a Map near its limit', () => new Map([['file', randomBytes(2_000_000)]])],
  ['a Map beyond its limit', () => new Map([['file', randomBytes(2_100_000)]])],
  ['a BigInt after a Buffer that is too long for JSON', () => ({ file: Buffer.alloc(2_000_000), id: 1n })],
  [
    'a BigInt after rows that are too long for JSON',
    () => ({ rows: Array.from({ length: 50_000 }, () => ({ state: 'waiting for a reply' })), count: 1n }),
  ],
  ['a BigInt after too much data', () => ({ file: randomBytes(1_100_000), id: 1n })],
])('encodes %s as the last release does, apart from the size of oversized JSON', async (_, create) => {
  const value = create()
  const store = new MemoryStore()
  const release = vi.spyOn(store, 'release')
  await using locksmith = requireRelease(V3_5_3, '.').createLocksmith({ store, onWarning() {} })
  await locksmith.once('k', { ttlMs: 600_000 }, () => value)
  await store.close()

  const expected = release.mock.calls[0]?.[2]?.outcome?.text.replace(/^xit has \d+ bytes as JSON/, 'xit has 1048577 bytes or more as JSON')
  // A diff of megabytes would take minutes.
  expect(encodeResult(value).encoded === expected).toBe(true)
})
