import { describe, expect, test } from 'vitest'
import { encodeClaimInfo, toHolderInfo, toWaiterInfo } from '../../../src/locks/lock-info.js'
import type { HolderRecord, WaiterRecord } from '../../../src/store/store.js'
import { getClientId } from '../../../src/util/claim-id.js'

const SESSION = 'c2VjcmV0LXNlc3Npb24tMQ'
const claimant = { label: 'worker', host: 'h1', pid: 42 }

const record = {
  name: 'orders',
  id: `${SESSION}.1`,
  mode: 'exclusive' as const,
  permits: 1,
  limit: 1,
  info: encodeClaimInfo(claimant, { job: 'import' }),
  ageMs: 250,
}
const holder = (overrides: Partial<HolderRecord> = {}) => toHolderInfo({ ...record, fencingToken: 99, expiresInMs: 750, ...overrides })
const waiter = (overrides: Partial<WaiterRecord> = {}) => toWaiterInfo({ ...record, priority: 3, position: 2, ...overrides })

describe('holder info', () => {
  test('includes all fields of the record', () => {
    expect(holder()).toEqual({
      name: 'orders',
      mode: 'exclusive',
      permits: 1,
      limit: 1,
      clientId: getClientId(record.id),
      label: 'worker',
      host: 'h1',
      pid: 42,
      metadata: { job: 'import' },
      fencingToken: 99,
      heldMs: 250,
      expiresInMs: 750,
    })
  })

  test('has the limit for a semaphore and null for a reader', () => {
    expect(holder({ mode: 'counted', permits: 2, limit: 5 })).toMatchObject({ mode: 'shared', permits: 2, limit: 5 })
    expect(holder({ mode: 'counted', limit: 0 })).toMatchObject({ mode: 'shared', limit: null })
  })
})

test('waiter info includes the queue position and no holder fields', () => {
  const info = waiter()
  expect(info).toMatchObject({ name: 'orders', waitingMs: 250, position: 2, priority: 3, label: 'worker' })
  expect(info).not.toHaveProperty('fencingToken')
  expect(info).not.toHaveProperty('heldMs')
})

describe('the client id', () => {
  test('is the same for all claims of a locksmith and differs between locksmiths', () => {
    expect(getClientId(`${SESSION}.1`)).toBe(getClientId(`${SESSION}.zz`))
    expect(getClientId(`${SESSION}x.1`)).not.toBe(getClientId(`${SESSION}.1`))
  })

  test('does not reveal the session id, which would allow impersonating its claims', () => {
    expect(JSON.stringify([holder(), waiter()])).not.toContain(SESSION)
    expect(getClientId(record.id)).toMatch(/^[\w-]{16}$/)
  })
})

describe('untrusted claimant info from the store', () => {
  const plain = { name: 'orders', mode: 'exclusive', permits: 1, limit: 1, clientId: getClientId(record.id) }

  test.each(['', 'x', 'null', '5', '"x"', '{}', '[', '[5,"x",7,"y"]', '[null,null,null,null]', '{"label":"a"}'])(
    'is ignored if malformed: %j',
    (info) => {
      expect(waiter({ info })).toEqual({ ...plain, waitingMs: 250, position: 2, priority: 3 })
    },
  )

  test.each(['{"a":1}', 'null', '["a"]', '{"a":{"b":"c"}}', '"x"'])('omits metadata that is not a record of strings: %s', (metadata) => {
    expect(holder({ info: `["h",1,"a",${metadata}]` })).not.toHaveProperty('metadata')
  })

  test('keeps the valid fields', () => {
    expect(holder({ info: '["h","1","a",{},"forged"]' })).toMatchObject({ host: 'h', label: 'a', metadata: {}, clientId: plain.clientId })
    expect(holder({ info: '["h","1","a"]' })).not.toHaveProperty('pid')
  })

  test('does not pollute the prototype through a __proto__ key', () => {
    const { metadata } = holder({ info: '["h",1,"a",{"__proto__":"x","a":"b"}]' })
    expect(Object.getPrototypeOf(metadata)).toBe(Object.prototype)
    expect(Object.keys(metadata ?? {})).toEqual(['__proto__', 'a'])
  })
})

describe('encoded claimant info', () => {
  test.each([
    [undefined, undefined],
    ['worker', undefined],
    [undefined, { a: 'b\nc' }],
    ['worker', { a: 'b' }],
    ['', {}],
  ])('round-trips: label %j, metadata %j', (label, metadata) => {
    const info = encodeClaimInfo({ label, host: 'h', pid: 1 }, metadata)
    expect(info).not.toContain('\n')
    const { label: decodedLabel, host, pid, metadata: decodedMetadata } = holder({ info })
    expect({ label: decodedLabel, host, pid, metadata: decodedMetadata }).toEqual({ label, host: 'h', pid: 1, metadata })
  })

  test('omits an absent label and metadata', () => {
    expect(encodeClaimInfo({ label: undefined, host: 'h', pid: 1 })).toBe('["h",1]')
  })
})
