import { expect, test, vi } from 'vitest'
import { HybridClock } from '../../../../../src/store/redis/quorum/hybrid-clock.js'
import { QuorumAcquirer } from '../../../../../src/store/redis/quorum/quorum-acquirer.js'
import type { QuorumNode } from '../../../../../src/store/redis/quorum/quorum-node.js'
import { type ClaimReply, type ClaimRequest, StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { sleep } from '../../../../../src/util/async/timeout.js'

const TTL_MS = 30_000
const REQUEST: ClaimRequest = {
  name: 'n',
  id: 'session.1',
  mode: 'exclusive',
  permits: 1,
  limit: 0,
  ttlMs: TTL_MS,
  priority: 0,
  ticket: 0,
  queue: false,
  info: '',
}

interface PendingRequest {
  reply(reply: ClaimReply): void
  fail(): void
}

/** Creates a QuorumAcquirer on three servers whose replies the test controls. `requests` is ordered by round, then by server. */
function createFixture(getLastReplyAtMs?: () => number | undefined) {
  const clock = new FakeClock()
  const commands: PendingRequest[] = []
  const released: number[] = []
  const warnings: { atMs: number; message: string }[] = []
  const createNode = (label: string) => ({
    label,
    request: () =>
      new Promise((resolve, reject) => {
        commands.push({ reply: resolve, fail: () => reject(new StoreFailure('unreachable', 'cut off')) })
      }),
  })
  const nodes = ['a', 'b', 'c'].map(createNode) as unknown as QuorumNode[]
  const release = async (index: number) => void released.push(index)
  const acquirer = new QuorumAcquirer(
    nodes,
    clock,
    new HybridClock(),
    () => {},
    release,
    ({ message }) => warnings.push({ atMs: clock.now(), message }),
    getLastReplyAtMs,
  )
  const granted = (): ClaimReply => ({ status: 'granted', fencingToken: 7_000, validUntilMs: clock.now() + TTL_MS, othersWait: false })
  return { clock, requests: commands, released, warnings, acquirer, granted }
}

/** Two servers grant the claim and the request is repeated. The third server then replies to the first request. */
async function repeatRequest(request: ClaimRequest) {
  const fixture = createFixture()
  const { clock, requests, acquirer, granted } = fixture
  const first = acquirer.acquire(request)
  for (const pending of requests) if (pending !== requests[2]) pending.reply(granted())
  expect(await first).toMatchObject({ status: 'granted', fencingToken: 7_000 })
  const repeated = acquirer.acquire(request)
  repeated.catch(() => undefined)
  requests[2]?.reply(granted())
  await clock.advance(1_000)
  return { ...fixture, repeated }
}

test.each([false, true])('a late reply to an earlier request does not decide the next request (queue: %s)', async (queue) => {
  const { requests, repeated, granted, released } = await repeatRequest({ ...REQUEST, queue })
  for (const pending of requests.slice(3, 5)) pending.reply(granted())
  expect(await repeated).toMatchObject({ status: 'granted', fencingToken: 7_000 })
  expect(released).toEqual([])
})

test('a late reply does not count toward a majority when the other servers fail', async () => {
  const { requests, repeated } = await repeatRequest(REQUEST)
  for (const pending of requests.slice(3, 5)) pending.fail()
  await expect(repeated).rejects.toThrow('fewer than 2 of 3 servers responded: a: cut off; b: cut off')
})

test('a claim that yields its votes, because its token could not be written, is not reported as granted', async () => {
  const { clock, requests, acquirer } = createFixture()
  const result = acquirer.acquire({ ...REQUEST, queue: true })
  for (const [index, remainingMs] of [0, TTL_MS, TTL_MS].entries()) {
    requests[index]?.reply({ status: 'granted', fencingToken: 7_000 + index, validUntilMs: clock.now() + remainingMs })
  }
  await clock.advance(1)
  for (const tokenWrite of requests.splice(0).slice(3)) tokenWrite.fail()
  expect(await result).toMatchObject({ status: 'waiting' })
  expect(acquirer.get(REQUEST.id)?.tally.getValidGrants(clock.now())).toEqual([])
  acquirer.close()
})

test('reports unresponsive servers 500 ms after each claim starts', async () => {
  const { clock, acquirer, warnings } = createFixture()
  const startedMs = clock.now()
  acquirer.acquire(REQUEST).catch(() => undefined)
  await clock.advance(400)
  acquirer.acquire({ ...REQUEST, id: 'session.2' }).catch(() => undefined)
  await clock.advance(600)
  expect(warnings.map(({ atMs }) => atMs - startedMs).slice(0, 2)).toEqual([500, 900])
  expect(warnings[0]?.message).toContain('a: no response')
  acquirer.close()
})

test('reports no outage while a claim waits behind requests that a majority answers', async () => {
  let lastReplyAtMs: number | undefined
  const { clock, acquirer, warnings } = createFixture(() => lastReplyAtMs)
  acquirer.acquire(REQUEST).catch(() => undefined)
  for (let i = 0; i < 10; i++) {
    await clock.advance(300)
    lastReplyAtMs = clock.now()
  }
  expect(warnings).toEqual([])

  await clock.advance(600)
  expect(warnings.map(({ atMs }) => atMs - (lastReplyAtMs as number))).toEqual([500])
  acquirer.close()
})

test('a reader whose token was refused proposes one that is a round trip ahead', async () => {
  const clock = new FakeClock()
  const leadsUs: number[] = []
  let lastToken = 0
  const request = (proposedUs: number, send: (store: object) => unknown) => {
    const validUntilMs = clock.now() + TTL_MS
    const acquire = async () => ({ status: 'granted', fencingToken: (lastToken += 100), validUntilMs })
    const renew = async (_name: string, _id: string, _ttlMs: number, { fencingToken }: { fencingToken: number }) => {
      leadsUs.push(fencingToken - proposedUs)
      await sleep(clock, 600)
      return { status: 'held', validUntilMs, tokenRefused: fencingToken < proposedUs + 300_000 }
    }
    return send({ acquire, yieldGrant: acquire, renew })
  }
  const nodes = ['a', 'b', 'c'].map((label) => ({ label, request })) as unknown as QuorumNode[]
  const [ignore, onGranted] = [async () => {}, vi.fn()]
  const acquirer = new QuorumAcquirer(nodes, clock, new HybridClock(), onGranted, ignore, ignore)
  void acquirer.acquire({ ...REQUEST, mode: 'counted', queue: true })
  await clock.advance(2_000)
  expect([...new Set(leadsUs)]).toEqual([0, 600_000])
  expect(onGranted).toHaveBeenCalledOnce()
})

test('a claim that is resent to a server has the ticket of its first request', () => {
  const sent: { proposedUs: number; ticket: number }[] = []
  const request = (proposedUs: number, send: (store: object) => unknown) =>
    new Promise(() => send({ acquire: ({ ticket }: ClaimRequest) => sent.push({ proposedUs, ticket }) }))
  const nodes = ['a', 'b', 'c'].map((label) => ({ label, request })) as unknown as QuorumNode[]
  const ignore = async () => {}
  const acquirer = new QuorumAcquirer(nodes, new FakeClock(), new HybridClock(), ignore, ignore, ignore)
  void acquirer.acquire({ ...REQUEST, queue: true })
  acquirer.resendWaitingClaims(2)
  expect(sent.map(({ ticket }) => ticket)).toEqual([0, 0, 0, sent[0]?.proposedUs])
})

test.each([
  [29_000, 'granted'],
  [31_000, 'unreachable'],
])('a long lease whose second vote arrives %i ms after the first is %s', async (delayMs, result) => {
  const { clock, requests, acquirer, granted } = createFixture()
  const ttlMs = 3_600_000
  const grantLongLease = () => ({ ...granted(), validUntilMs: clock.now() + ttlMs })
  const outcome = acquirer.acquire({ ...REQUEST, ttlMs }).then(
    ({ status }) => status,
    ({ kind }) => kind,
  )
  requests[0]?.reply(grantLongLease())
  await clock.advance(delayMs)
  requests[1]?.reply(grantLongLease())
  requests[2]?.fail()
  expect(await outcome).toBe(result)
})
