import { describe, expect, test } from 'vitest'
import { checkHistory, HistoryChecker } from '../../support/histories/checker.js'
import type { HistoryEvent, HoldRecord, RunRecord } from '../../support/histories/history.js'
import { getOvertakeLimit } from '../../support/histories/rules/fairness.js'

/** Verifies that the history checker of the fault-injection runs detects each kind of violation. Times are in milliseconds. */

const at = (ms: number): bigint => BigInt(Math.round(ms * 1e6))

const run = (guarantees: Partial<RunRecord> = {}): HistoryEvent => ({
  kind: 'run',
  atNs: 0n,
  topology: 'made up',
  seed: 1,
  exclusive: true,
  warnings: [],
  ...guarantees,
})

type Fields = Partial<HoldRecord>

const holdEvent = (kind: 'in' | 'out', holder: string, fencingToken: number, atMs: number, overrides: Fields = {}): HistoryEvent => ({
  kind,
  name: 'n',
  holder,
  fencingToken,
  atNs: at(atMs),
  permits: 1,
  exclusive: true,
  limit: 1,
  ...overrides,
})

const hold = (holder: string, token: number, fromMs: number, toMs: number, overrides: Fields = {}): HistoryEvent[] => [
  holdEvent('in', holder, token, fromMs, overrides),
  holdEvent('out', holder, token, toMs, overrides),
]

const write = (holder: string, fencingToken: number, atMs: number, accepted = true): HistoryEvent => ({
  kind: 'write',
  name: 'n',
  holder,
  fencingToken,
  atNs: at(atMs),
  accepted,
})

const request = (holder: string, atMs: number, overrides: Partial<Extract<HistoryEvent, { kind: 'ask' }>> = {}): HistoryEvent => ({
  kind: 'ask',
  call: 'acquire',
  holder,
  names: ['n'],
  boundMs: 1_000,
  atNs: at(atMs),
  limit: 1,
  ...overrides,
})

const settled = (holder: string, result: string, atMs: number): HistoryEvent => ({ kind: 'told', holder, answer: result, atNs: at(atMs) })
const queued = (holder: string, atMs: number): HistoryEvent => ({ kind: 'queued', holder, name: 'n', atNs: at(atMs) })
const signal = (kind: 'killed' | 'stopped' | 'continued', process: string, atMs: number): HistoryEvent => ({
  kind,
  process,
  atNs: at(atMs),
})
const exited = (code: number | null, output = ''): HistoryEvent => ({ kind: 'ended', process: 'a', code, output, atNs: at(9_000) })

/** The events of a claim that is granted, holds the lock for 1 ms and releases it. */
const acquisition = (
  holder: string,
  requestedMs: number,
  enteredMs: number,
  overrides: Partial<Extract<HistoryEvent, { kind: 'ask' }>> = {},
) => [
  request(holder, requestedMs, overrides),
  ...hold(holder, enteredMs, enteredMs, enteredMs + 1),
  settled(holder, 'granted', enteredMs + 0.5),
]

const findViolations = (events: readonly HistoryEvent[], guarantees?: Partial<RunRecord>): readonly string[] =>
  // Deliberately out of order: processes write their events independently.
  checkHistory([run(guarantees), ...events].reverse()).violations

const VALID_HOLDS = [...hold('a.1', 1, 0, 10), ...hold('b.1', 2, 11, 20), ...hold('a.1', 3, 21, 30)]
const LOSSY = { exclusive: false }

describe('reports no violation', () => {
  test.each<[string, HistoryEvent[]]>([
    ['for consecutive holds', VALID_HOLDS],
    [
      'for a late write that was rejected',
      [...VALID_HOLDS, write('a.1', 1, 1), write('b.1', 2, 12), write('a.1', 1, 13, false), write('b.1', 2, 14)],
    ],
    [
      'for one claim that was granted and one that timed out',
      [...acquisition('a.1', 1, 2), request('b.1', 1), settled('b.1', 'timed out', 1_001)],
    ],
    ['for a holder that was killed', [holdEvent('in', 'a.1', 1, 0), signal('killed', 'a', 5), ...hold('b.1', 2, 6, 7)]],
    [
      'for a holder that entered between the kill record and its actual exit',
      [signal('killed', 'a', 5), holdEvent('in', 'a.1', 1, 5.1), ...hold('b.1', 2, 6, 7)],
    ],
    [
      'for a holder that never noticed that its lease had expired',
      [holdEvent('in', 'a.1', 1, 0, { untilNs: at(5) }), ...hold('b.1', 2, 6, 7)],
    ],
    ['for a pending call of a process that was killed', [request('a.1', 1), signal('killed', 'a', 5)]],
    ['for a call made between the kill record and the actual exit', [signal('killed', 'a', 5), request('a.1', 5.1)]],
  ])('%s', (_, events) => {
    expect(findViolations(events)).toEqual([])
  })

  test('for an expected warning, unlike an unexpected one', () => {
    const output = '(node:1) [HALOCKSMITH_A] HalocksmithWarning: a\n(Use `node --trace-warnings ...` to show where)\n'
    expect(findViolations([exited(0, output)], { warnings: ['HALOCKSMITH_A'] })).toEqual([])
    expect(findViolations([exited(0, output)], { warnings: ['HALOCKSMITH_B'] })).toHaveLength(1)
  })
})

describe('reports on every topology', () => {
  const healed: HistoryEvent = { kind: 'healed', processes: ['a'], names: ['n'], recoverMs: 1_000, atNs: 0n }
  test.each<[string, HistoryEvent[], RegExp]>([
    ['a duplicate token', [...hold('a.1', 1, 0, 10), ...hold('b.1', 1, 20, 30)], /duplicate fencing token: b.1 on 'n' with token 1/],
    ['an accepted stale write', [write('b.1', 2, 12), write('a.1', 1, 13)], /a stale write by a.1 to 'n' was accepted: token 1 after 2/],
    ['a call that never settled', [request('a.1', 1)], /the acquire call of a.1 on 'n' .* never settled/],
    [
      'a call that exceeded its time bound',
      [request('a.1', 0), settled('a.1', 'timed out', 11_001)],
      /took 11001 ms, with a time limit of 1000/,
    ],
    ['a result that no call may return', [request('a.1', 0), settled('a.1', 'TypeError: x', 1)], /had an invalid result: TypeError: x/],
    ['a result that belongs to another kind of call', [request('a.1', 0), settled('a.1', 'busy', 1)], /had an invalid result: busy/],
    ['a lock that was never acquired again after recovery', [healed], /process a, lock 'n': never reacquired/],
    ['a lock that was acquired too late after recovery', [healed, ...hold('a.1', 1, 1_001, 1_002)], /not reacquired until 1001 ms/],
    ['a process that exited with an error', [exited(1)], /exited with code 1/],
    ['a process that did not exit by itself', [exited(null)], /did not exit on its own/],
    ['a process with unexpected output', [exited(0, 'a warning')], /printed: a warning/],
  ])('%s', (_, events, expected) => {
    expect(findViolations(events, LOSSY)).toEqual([expect.stringMatching(expected)])
  })
})

describe('reports only where mutual exclusion is guaranteed', () => {
  const semaphore = { exclusive: false, limit: 3 }
  const readWrite = { limit: undefined }
  test.each<[string, HistoryEvent[], RegExp]>([
    ['overlapping holds', [...hold('a.1', 1, 0, 10), ...hold('b.1', 2, 9, 20)], /acquired while held by a/],
    [
      'a hold that overlaps a renewed lease',
      [
        holdEvent('in', 'a.1', 1, 0, { untilNs: at(5) }),
        { kind: 'look', name: 'n', holder: 'a.1', untilNs: at(9), atNs: at(4) },
        ...hold('b.1', 2, 8, 20),
      ],
      /acquired while held by a/,
    ],
    [
      'four permits in use with a limit of 3',
      [...hold('a.1', 1, 0, 10, { ...semaphore, permits: 2 }), ...hold('b.1', 2, 9, 20, { ...semaphore, permits: 2 })],
      /4 permits of 3 in use/,
    ],
    [
      'a reader that overlaps a writer',
      [...hold('a.1', 1, 0, 10, readWrite), ...hold('b.1', 2, 9, 20, { ...readWrite, exclusive: false })],
      /acquired while held by a/,
    ],
    ['a decreasing token', [...hold('a.1', 2, 0, 10), ...hold('b.1', 1, 11, 20)], /fencing token is not greater than 2/],
    ['a rejected write of the current holder', [...hold('b.1', 2, 11, 20), write('b.1', 2, 15, false)], /rejected while it held the lock/],
  ])('%s', (_, events, expected) => {
    expect(findViolations(events)).toEqual([expect.stringMatching(expected)])
    expect(findViolations(events, LOSSY)).toEqual([])
  })
})

describe('the fairness rule', () => {
  /** A waiter that is queued from 1 ms to 50 ms. The three claims in `others` arrive later and overtake it. */
  const waiter = (overrides = {}) => [
    request('a.1', 0, overrides),
    queued('a.1', 1),
    ...hold('a.1', 50, 50, 51),
    settled('a.1', 'granted', 50.5),
  ]
  const others = [...acquisition('b.1', 2, 3), ...acquisition('c.1', 4, 5), ...acquisition('b.1', 6, 7)]

  test.each([0, 2])('reports a waiter that is overtaken more often than the bound of %i', (overtaken) => {
    expect(findViolations([...waiter(), ...others], { overtaken })).toEqual([
      expect.stringMatching(`a.1 waited .* overtaken by 3 later claims .*limit: ${overtaken}`),
    ])
  })

  test.each<[string, HistoryEvent[], Partial<RunRecord>]>([
    ['up to the bound', [...waiter(), ...others], { overtaken: 3 }],
    ['if there is no bound', [...waiter(), ...others], {}],
    ['by claims that arrived before the waiter was known to be queued', [...waiter(), ...acquisition('b.1', 0.5, 3)], { overtaken: 0 }],
    [
      'by claims with larger tokens, which were only notified earlier',
      [...waiter(), request('b.1', 2), ...hold('b.1', 60, 49, 49.5)].concat(settled('b.1', 'granted', 49.6)),
      { overtaken: 0, exclusive: false },
    ],
    ['by claims with a higher priority', [...waiter(), ...acquisition('b.1', 2, 3, { priority: 1 })], { overtaken: 0 }],
    ['by claims of the same process', [...waiter(), ...acquisition('a.2', 2, 3)], { overtaken: 0 }],
    ['during a server fault', [...waiter(), ...others, { kind: 'fault', what: 'x', atNs: at(8) }], { overtaken: 0 }],
    ['while the process of the waiter is stopped', [...waiter(), ...others, signal('stopped', 'a', 8)], { overtaken: 0 }],
    [
      'of a waiter behind other local claims when handoff is enabled',
      [request('a.2', 0), ...waiter(), ...others, settled('a.2', 'timed out', 60)],
      { overtaken: 2 },
    ],
  ])('allows overtaking %s', (_, events, guarantees) => {
    expect(findViolations(events, guarantees)).toEqual([])
  })

  test('also applies to a waiter that never got the lock', () => {
    const starved = (untilMs: number) => [request('a.1', 0), queued('a.1', 1), settled('a.1', 'timed out', untilMs), ...others]
    expect(findViolations(starved(900), { overtaken: 2 })).toEqual([expect.stringMatching(/overtaken by 3 later claims/)])
    // The waiter's grant may have preceded the others and still been in transit when it timed out.
    expect(findViolations(starved(50), { overtaken: 2 })).toEqual([])
  })

  test.each([
    [4, 16, 102],
    [4, 0, 0],
    [1, 16, 0],
  ])('for %i processes with a handoff limit of %i has a bound of %i', (processes, limit, bound) => {
    expect(getOvertakeLimit(processes, limit)).toBe(bound)
  })
})

describe('incremental checking', () => {
  test('keeps open holds across batches and defers events after the cutoff', () => {
    const [first, second] = [hold('a.1', 1, 0, 100), hold('b.1', 2, 90, 110)]
    const checker = new HistoryChecker(run() as RunRecord)
    checker.add([first[0]!, second[0]!])
    checker.checkUntil(at(50))
    expect(checker.violations).toEqual([])
    checker.add([first[1]!, second[1]!])
    checker.finish()
    expect(checker.violations).toEqual([expect.stringMatching(/b.1 .*/)])
  })

  test('reports a hanging call once, before the run ends', () => {
    const checker = new HistoryChecker(run() as RunRecord)
    checker.add([request('a.1', 0)])
    checker.checkUntil(at(10_999))
    expect(checker.violations).toEqual([])
    checker.checkUntil(at(11_001))
    checker.checkUntil(at(12_000))
    checker.add([settled('a.1', 'granted', 12_001)])
    checker.finish()
    expect(checker.violations).toEqual([expect.stringMatching(/hangs/)])
  })
})

test('throws if the history has no run record', () => {
  expect(() => checkHistory(VALID_HOLDS)).toThrow('has no "run" record')
})

describe('initial lease', () => {
  const check = (remainingMs: number, uncertaintyMs: number) =>
    checkHistory([
      run(),
      { kind: 'start', holder: 'a.1', names: ['n'], method: 'using', ttlMs: 9_000, remainingMs, uncertaintyMs, atNs: 1n },
    ]).violations

  test('requires two thirds of the lease', () => {
    expect(check(6_000, 0)).toEqual([])
    expect(check(5_999, 0)).toEqual(["short initial lease: using() gave a.1 5999 of 9000 ms on 'n' at 1"])
  })

  test('allows for a process that was descheduled before it read the lease', () => {
    expect(check(4_000, 2_000)).toEqual([])
    expect(check(4_000, 1_999)).toHaveLength(1)
  })
})

describe('token order', () => {
  const TOO_LARGE = expect.stringMatching(/^token of a former holder is too large: a.* replaced by b/)
  const check = (...holds: HistoryEvent[][]) => checkHistory([run({ revokedNames: ['n'], tokenGapMs: 100 }), ...holds.flat()]).violations
  const former = (token: number, atMs: number, fields: Fields = {}) => hold('a.1', token, atMs, atMs + 1, { grantId: 'g', ...fields })

  test('accepts handoffs after a loss only while their tokens are below those of the later holder', () => {
    const handOff = (token: number) => check(former(10, 1), hold('b.1', 20, 3, 9), former(token, 5))
    expect(handOff(19)).toEqual([])
    expect(handOff(20)).toContainEqual(TOO_LARGE)
    expect(handOff(21)).toEqual([TOO_LARGE])
  })

  test('detects a grant below the token of an earlier handoff', () => {
    expect(check(former(10, 1), former(21, 3), hold('b.1', 20, 5, 9))).toEqual([TOO_LARGE])
  })

  test('accepts a larger token from a new grant', () => {
    expect(check(former(10, 1), hold('b.1', 20, 3, 9), former(21, 5, { grantId: 'h' }))).toEqual([])
  })

  test('accepts a smaller token only if its grant may be older, or within the assumed gap', () => {
    const requestAt = (atMs: number) => check(former(10, 1), hold('b.1', 5, 200, 201, { idleAtNs: at(atMs) }))
    expect(requestAt(0)).toEqual([])
    expect(requestAt(101)).toEqual([])
    expect(requestAt(102)).toEqual([TOO_LARGE])
  })

  test('compares semaphore holders only if they exclude each other', () => {
    const interleave = (fields: Fields) => check(former(10, 1, fields), hold('b.1', 20, 3, 9, fields), former(21, 5, fields))
    expect(interleave({ exclusive: false, limit: 4, permits: 2 })).toEqual([])
    expect(interleave({ exclusive: false, limit: 3, permits: 2 })).toEqual([TOO_LARGE])
  })

  test('still requires mutual exclusion of names that are not revoked', () => {
    expect(check(hold('a.1', 1, 1, 5, { name: 'm' }), hold('b.1', 2, 2, 4, { name: 'm' }))).toEqual([
      expect.stringMatching(/^acquired while held/),
    ])
  })
})

test('a pause extends the time limits of the paused process only', () => {
  const check = (process: string) =>
    checkHistory([
      run(),
      request('a.1', 1),
      signal('stopped', process, 2),
      signal('continued', process, 20_000),
      settled('a.1', 'timed out', 20_001),
    ]).violations
  expect(check('a')).toEqual([])
  expect(check('b')).toEqual([expect.stringContaining('took 20000 ms')])
})

test.each([
  ['acquire', 'timed out'],
  ['attempt', 'unavailable'],
  ['release', 'lost'],
] as const)('progress: %s must not end with "%s" on a healthy store', (call, result) => {
  const events = [request('p1.0', 0, { call }), settled('p1.0', result, 10)]
  expect(checkHistory([run({ servedWithinMs: 1_000 }), ...events]).violations).toEqual([expect.stringContaining('no progress')])
  expect(checkHistory([run(), ...events]).violations).toEqual([])
})
