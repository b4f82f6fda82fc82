import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { encodeClaimInfo } from '../../../../../src/locks/lock-info.js'
import { getOwnerFilter } from '../../../../../src/locksmith/owner-holds.js'
import { QuorumNode } from '../../../../../src/store/redis/quorum/quorum-node.js'
import { QuorumStore } from '../../../../../src/store/redis/quorum/quorum-store.js'
import { VoterAdmission } from '../../../../../src/store/redis/quorum/voter-admission.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { createRequest } from '../../../../support/store/claims.js'

/** Returns a quorum of three servers. Each sends its list of replies, one for each request, and is silent after that. */
function open(replies: Record<'a' | 'b' | 'c', unknown[]>) {
  const clock = new FakeClock()
  vi.spyOn(VoterAdmission.prototype, 'announceLease').mockReturnValue(undefined)
  vi.spyOn(QuorumNode.prototype, 'request').mockImplementation(function (this: QuorumNode) {
    const reply = replies[this.label as 'a'].shift()
    return reply === undefined ? new Promise(() => {}) : Promise.resolve(reply)
  })
  const nodes = Object.keys(replies).map((label) => ({ label, client: new FakeClient() }))
  const store = new QuorumStore({ nodes, prefix: 'p:', clock })
  onTestFinished(() => void vi.restoreAllMocks())
  return { clock, store }
}

test('a renewal that overtook the grant of one server asks it again if another has failed', async () => {
  const validUntilMs = Number.MAX_SAFE_INTEGER
  const [granted, held] = [
    { status: 'granted', fencingToken: 7_000, validUntilMs },
    { status: 'held', validUntilMs },
  ]
  const waiting = { status: 'waiting', ticket: 1, nextEndMs: validUntilMs, waiters: 1 }
  const { clock, store } = open({ a: [granted, held], b: [granted], c: [waiting, { status: 'lost' }, held] })
  expect(await store.acquire(createRequest('s.1'))).toMatchObject({ status: 'granted' })
  const onRenewed = vi.fn()
  void store.renew('k', 's.1', 30_000).then(onRenewed)
  await clock.advance(40)
  expect(onRenewed).toHaveBeenCalledWith(held)
})

test.each([
  [7, 0],
  [9, 100],
])('if two servers have the tokens 7 and %i, the lookup of a holder waits %i ms for a silent one', async (token, waitMs) => {
  const [a = [], b = []] = [7, token].map((fencingToken) => [
    { held: [{ id: 's.1', fencingToken, info: '', expiresInMs: 1_000 }], pending: [] },
  ])
  const { clock, store } = open({ a, b, c: [] })
  const [startMs, onResult] = [clock.now(), vi.fn()]
  void store.query({ name: 'k', holdersOnly: true }).then(({ held }) => onResult(held[0]?.fencingToken, clock.now() - startMs))
  await clock.advance(1_000)
  expect(onResult).toHaveBeenCalledWith(token, waitMs)
})

test.each([
  ['run-1', 0],
  ['run-2', 1],
])('if two servers list different holders and one is silent, the lookup of %s has %i results', async (owner, count) => {
  const identity = { label: undefined, host: 'host', pid: 1 }
  const [a = [], b = []] = ['run-1', 'run-22'].map((holder) => {
    const info = encodeClaimInfo(identity, undefined, { owner: holder, ttlMs: 1_000, minReplicas: 0 })
    return [{ held: [{ id: holder, fencingToken: 7, info, expiresInMs: 1_000 }], pending: [] }]
  })
  const { clock, store } = open({ a, b, c: [] })
  const onResult = vi.fn()
  void store.query({ name: 'k', ...getOwnerFilter(owner) }).then(onResult)
  await clock.advance(1_000)
  expect(onResult).toHaveBeenCalledTimes(count)
})

test('a release is not repeated for a whole lease on a quarantined server', async () => {
  const { clock, store } = open({ a: [], b: [], c: [] })
  const granted = { status: 'granted', fencingToken: 7_000, validUntilMs: Number.MAX_SAFE_INTEGER }
  const replies: object[] = [granted, granted, { status: 'released' }, { status: 'released' }]
  const quarantined = new StoreFailure('unreachable', 'NOVOTE for 86400000 ms', undefined, 'NOVOTE')
  vi.mocked(QuorumNode.prototype.request).mockImplementation(function (this: QuorumNode) {
    return this.label === 'c' ? Promise.reject(quarantined) : Promise.resolve(replies.shift())
  })
  await store.acquire({ ...createRequest('s.1'), ttlMs: 86_400_000 })
  void store.release('k', 's.1')
  await clock.advance(10_000)
  expect(clock.pending).toBeGreaterThan(0)
  await clock.advance(50_000)
  expect(clock.pending).toBe(0)
})

test('close() does not wait for the copy of a lock that was released', async () => {
  const granted = { status: 'granted', fencingToken: 7_000, validUntilMs: Number.MAX_SAFE_INTEGER }
  const { clock, store } = open({ a: [granted], b: [granted], c: [{ status: 'busy' }] })
  await store.acquire(createRequest('s.1'))
  await clock.advance(500)
  void store.release('k', 's.1')
  const onClosed = vi.fn()
  void store.close().then(onClosed)
  await clock.advance(100)
  expect(onClosed).toHaveBeenCalled()
})

const OWNER_INFO = encodeClaimInfo({ label: undefined, host: 'host', pid: 1 }, undefined, { owner: 'run-1', ttlMs: 1_000, minReplicas: 0 })
const HOLDER = { name: 'k', id: 's.1', fencingToken: 7, info: '', expiresInMs: 1_000 }
const WAITER = { name: 'k', id: 's.2', info: OWNER_INFO, position: 1 }
const CONTENDED = { held: [HOLDER], pending: [WAITER] }

describe.each([
  ['a query', {}],
  ["the lookup of an owner's waiters", getOwnerFilter('run-1', false)],
])('if one server hangs, %s', (_, filter) => {
  test('returns what the others agree on', async () => {
    const { clock, store } = open({ a: [CONTENDED], b: [CONTENDED], c: [] })
    const onResult = vi.fn()
    void store.query({ name: 'k', ...filter }).then(onResult)
    await clock.advance(100)
    expect(onResult).toHaveBeenCalledWith(CONTENDED)
  })

  test.each([
    ['a holder', { held: [], pending: [WAITER] }],
    ['a waiter', { held: [HOLDER], pending: [] }],
    ["a waiter's info", { held: [HOLDER], pending: [{ ...WAITER, info: '' }] }],
  ])('waits for it if the others disagree on %s', async (_, snapshot) => {
    const { clock, store } = open({ a: [CONTENDED], b: [snapshot], c: [] })
    const onResult = vi.fn()
    void store.query({ name: 'k', ...filter }).then(onResult)
    await clock.advance(4_000)
    expect(onResult).not.toHaveBeenCalled()
  })
})

test.each([
  ['absent', [{ status: 'absent' }]],
  ['released', []],
])('if one server hangs, and the others reply absent and %s, a release has the results %j', async (status, expected) => {
  const { clock, store } = open({ a: [{ status: 'absent' }], b: [{ status }], c: [] })
  const results: unknown[] = []
  void store.release('k', 's.1').then((reply) => results.push(reply))
  await clock.advance(20)
  expect(results).toEqual(expected)
})

test.each([
  ['s.1', 1, 1, [1]],
  ['s.1', 0, 0, [0]],
  ['s.1', 1, 0, []],
  [undefined, 1, 1, []],
])('if one server hangs, a forced release of %s with the counts %i and %i has the results %j', async (id, a, b, expected) => {
  const { clock, store } = open({ a: [a], b: [b], c: [] })
  const results: number[] = []
  const warn = vi.fn()
  void store.forceRelease('k', id, warn).then((count) => results.push(count))
  await clock.advance(1_000)
  expect(results).toEqual(expected)
  expect(warn.mock.calls).toEqual(expected.map(() => [expect.stringContaining('only 2 of 3 servers')]))
})

test.each([
  [29_000, 'held'],
  [31_000, 'unreachable'],
])('a long extension whose second vote arrives %i ms after the first is %s', async (delayMs, result) => {
  let replyLate: (reply: unknown) => void = () => {}
  const lateReply = new Promise((resolve) => {
    replyLate = resolve
  })
  const replies = { a: [] as unknown[], b: [lateReply], c: [] }
  const { clock, store } = open(replies)
  const ttlMs = 3_600_000
  replies.a.push({ status: 'held', validUntilMs: clock.now() + ttlMs })
  const outcome = store.renew('k', 's.1', ttlMs).then(
    ({ status }) => status,
    ({ kind }) => kind,
  )
  await clock.advance(delayMs)
  replyLate({ status: 'held', validUntilMs: clock.now() + ttlMs })
  expect(await outcome).toBe(result)
})
