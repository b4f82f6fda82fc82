import { describe, expect, test } from 'vitest'
import { type GraceRecord, getPause, isRefreshDue, type Loss, reviseRecord, type ServerRules } from '../../../src/store/grace-record.js'
import type { LossCheck } from '../../../src/store/loss-monitor.js'

const GRACE_MS = 30_000
const NOW_MS = 10_000_000

interface Server {
  readonly run: string
  /** What it has lost if it finds the record of another run. */
  readonly loss?: Loss
  readonly isVolatile?: boolean
}

const RULES: ServerRules<Server> = {
  isRefreshedByEachCheck: true,
  isSameRun: (record, server) => record.server.run === server.run,
  findLoss: (record, server) => (record.server.run === server.run ? undefined : server.loss),
  canLoseRecord: (server) => server.isVolatile === true,
}

const FIRST: Server = { run: 'first' }
const DURABLE: Server = { run: 'second' }
const RESTARTED: Server = { run: 'second', loss: { cause: 'restart' } }
const PROMOTED: Server = { run: 'third', loss: { cause: 'failover', minReplicas: 2 } }

/** The record of the first server, as it was this long ago. */
const usedAgo = (ageMs: number): GraceRecord<Server> => ({ server: FIRST, sinceMs: 1_000, usedMs: NOW_MS - ageMs })

function revise(stored: GraceRecord<Server> | undefined, server: Server, check: Partial<LossCheck> = {}, nowMs = NOW_MS) {
  const defaults = { graceMs: GRACE_MS, remembered: undefined, refusedMs: 0, verifiedStamp: undefined, isRoutine: false }
  return reviseRecord(stored, server, nowMs, { ...defaults, ...check }, RULES)
}

describe('there is no pause', () => {
  test('in a first run', () => {
    expect(revise(undefined, FIRST)).toEqual({ server: FIRST, sinceMs: NOW_MS, usedMs: NOW_MS })
  })

  test('on the same server, whose record needs no revision', () => {
    const stored = usedAgo(100)
    expect(revise(stored, FIRST)).toBe(stored)
    expect(revise(stored, FIRST, { remembered: usedAgo(3_000) })).toBe(stored)
  })

  test('after a restart that has lost nothing', () => {
    const record = revise(usedAgo(100), DURABLE, { remembered: usedAgo(100) })
    expect(record).toMatchObject({ server: DURABLE, sinceMs: NOW_MS, pause: undefined })
    expect(revise(record, DURABLE, { remembered: usedAgo(3_000) })).toBe(record)
  })

  test('after the record was deleted on a running server', () => {
    expect(revise(undefined, FIRST, { remembered: usedAgo(100) }).pause).toBeUndefined()
  })

  test('if nobody has used the lost data for graceMs and one and a half checks', () => {
    expect(revise(usedAgo(34_499), RESTARTED).pause).toBeDefined()
    expect(revise(usedAgo(34_500), RESTARTED).pause).toBeUndefined()
  })

  test('if a process has been idle as long, and the record has all that it remembers', () => {
    expect(revise(usedAgo(600_000), RESTARTED, { remembered: usedAgo(600_000) }).pause).toBeUndefined()
    expect(revise(usedAgo(600_001), RESTARTED, { remembered: usedAgo(600_000) }).pause).toBeDefined()
  })

  test('if the loss is reported graceMs after the first use of the new server', () => {
    const stored = revise(undefined, RESTARTED)
    expect(revise(stored, RESTARTED, { remembered: usedAgo(100) }, NOW_MS + GRACE_MS)).toBe(stored)
  })
})

describe('a pause of graceMs follows', () => {
  const volatile = { ...FIRST, isVolatile: true }

  test.each([
    ['a recently used record of another run', usedAgo(100), RESTARTED, undefined, 'restart'],
    ['a recently used record of a former primary', usedAgo(100), PROMOTED, undefined, 'failover'],
    ['a long unused record, if a process remembers its server', usedAgo(600_000), RESTARTED, usedAgo(100), 'restart'],
    ['an empty server, if a process remembers another', undefined, DURABLE, usedAgo(100), 'restart'],
    ['an empty server that can lose its record while it runs', undefined, volatile, { ...usedAgo(100), server: volatile }, 'restart'],
    ['an older record on the same server', usedAgo(5_000), FIRST, usedAgo(100), 'restore'],
    ['a much older record on the same server', usedAgo(600_000), FIRST, usedAgo(100), 'restore'],
    ['the predecessor of the remembered record', usedAgo(5_000), FIRST, { ...usedAgo(100), sinceMs: NOW_MS - 4_000 }, 'restore'],
    ['an older record on a server that should have lost nothing', usedAgo(5_000), DURABLE, usedAgo(100), 'restore'],
  ] as const)('%s', (_, stored, server, remembered, cause) => {
    const record = revise(stored, server, { remembered })
    expect(getPause(record, NOW_MS)).toMatchObject({ cause, elapsedMs: 0, remainingMs: GRACE_MS })
    // Neither a process with the same memory nor a new one prolongs it.
    for (const check of [{ remembered }, { remembered: record }, {}]) expect(revise(record, server, check, NOW_MS + 1_000)).toBe(record)
  })
})

describe('a pause', () => {
  test('counts from the first use of the new server, not from the report', () => {
    const record = revise(revise(undefined, RESTARTED), RESTARTED, { remembered: usedAgo(100) }, NOW_MS + 1_000)
    expect(getPause(record, NOW_MS + 1_000)).toMatchObject({ elapsedMs: 1_000, remainingMs: GRACE_MS - 1_000 })
  })

  test('is shorter by the time for which connections were refused', () => {
    const check = { remembered: usedAgo(100) }
    expect(revise(undefined, RESTARTED, { ...check, refusedMs: 10_000 }).pause?.untilMs).toBe(NOW_MS + 20_000)
    expect(revise(undefined, RESTARTED, { ...check, refusedMs: GRACE_MS }).pause).toBeUndefined()
  })

  test('can get longer, but never shorter', () => {
    const remembered = usedAgo(100)
    const record = revise(undefined, RESTARTED, { remembered })
    expect(revise(record, RESTARTED, { remembered, graceMs: 1_000 })).toBe(record)
    expect(revise(record, RESTARTED, { remembered, refusedMs: 10_000 })).toBe(record)
    expect(revise(record, RESTARTED, { remembered, graceMs: 60_000 }).pause?.untilMs).toBe(NOW_MS + 60_000)
  })

  test('outlasts a lossless restart', () => {
    const record = revise(usedAgo(100), RESTARTED)
    expect(revise(record, { run: 'third' }, {}, NOW_MS + 1_000).pause).toEqual(record.pause)
  })

  test('exempts replicated writes only if no earlier loss is still awaited', () => {
    const restarted = revise(usedAgo(100), RESTARTED)
    expect(revise(restarted, PROMOTED, {}, NOW_MS + 1_000).pause).toMatchObject({ cause: 'failover', minReplicas: undefined })
    expect(revise(restarted, PROMOTED, {}, NOW_MS + GRACE_MS).pause).toMatchObject({ cause: 'failover', minReplicas: 2 })
  })

  test('remembers since when grants are withheld if a second loss continues it', () => {
    const record = revise(revise(usedAgo(100), RESTARTED), PROMOTED, {}, NOW_MS + 5_000)
    expect(getPause(record, NOW_MS + 6_000)).toMatchObject({ elapsedMs: 1_000, earlierMs: 5_000 })
  })

  test('exempts no writes once a process knows that the promoted replica was behind', () => {
    const exempting = revise(usedAgo(10_000), PROMOTED, { remembered: usedAgo(5_500) })
    expect(exempting.pause?.minReplicas).toBe(2)
    const record = revise(exempting, PROMOTED, { remembered: usedAgo(5_499) })
    expect(record.pause).toEqual({ ...exempting.pause, minReplicas: undefined })
    expect(revise(record, PROMOTED, { remembered: usedAgo(5_500) })).toBe(record)
    expect(revise(record, PROMOTED, { remembered: usedAgo(5_500), graceMs: 60_000 }).pause?.minReplicas).toBeUndefined()
  })

  test("does not last longer if the server's clock is set back", () => {
    const earlierMs = NOW_MS - 3_600_000
    const record = revise(revise(usedAgo(100), RESTARTED), RESTARTED, {}, earlierMs)
    expect(getPause(record, earlierMs)?.remainingMs).toBe(GRACE_MS)
  })

  test("follows a failover to a server whose clock is behind, and the record's last use does not decrease", () => {
    const record = revise(usedAgo(0), PROMOTED, {}, NOW_MS - 60_000)
    expect(getPause(record, NOW_MS - 60_000)?.remainingMs).toBe(GRACE_MS)
    expect(record.usedMs).toBe(NOW_MS)
  })

  test('follows a flush after the clock was set back, because a restore can leave the same record', () => {
    const earlierMs = NOW_MS - 60_000
    const dumped = revise(undefined, FIRST, {}, earlierMs)
    const remembered = revise(undefined, FIRST, { remembered: dumped })
    const recreated = revise(undefined, FIRST, { remembered }, earlierMs)
    expect(recreated).toEqual(dumped)
    expect(revise(recreated, FIRST, { remembered }, earlierMs + 1).pause).toMatchObject({ cause: 'restore' })
  })

  test('does not follow a flush if the clock was set back by less than the age of the record', () => {
    const recreated = revise(undefined, FIRST, {}, NOW_MS - 60_000)
    expect(revise(recreated, FIRST, { remembered: usedAgo(0) }, NOW_MS - 59_999)).toBe(recreated)
  })

  test('ends at its deadline', () => {
    const record = revise(usedAgo(100), RESTARTED)
    expect(getPause(record, NOW_MS + GRACE_MS - 1)?.remainingMs).toBe(1)
    expect(getPause(record, NOW_MS + GRACE_MS)).toBeUndefined()
  })
})

test('a refresh is due after half an interval between checks', () => {
  const isDue = (ageMs: number, seenAgeMs = ageMs) => isRefreshDue(usedAgo(ageMs), NOW_MS - seenAgeMs, NOW_MS, GRACE_MS)
  expect([isDue(1_500), isDue(1_501)]).toEqual([false, true])
  // Another process has refreshed it since the last check.
  expect([isDue(4_500, 6_000), isDue(4_501, 6_000)]).toEqual([false, true])
})
