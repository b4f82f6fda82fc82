import { describe, expect, test } from 'vitest'
import { VoteTally } from '../../../../../src/store/redis/quorum/vote-tally.js'
import { type ClaimReply, type ClaimRequest, SPARE_TOKENS } from '../../../../../src/store/store.js'

const REQUEST: ClaimRequest = {
  ...{ name: 'n', id: 's.1', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 1_000, priority: 0, ticket: 0, queue: true, info: '' },
}
const NOW = 100

const granted = (fencingToken: number, validUntilMs = 500, othersWait = false): ClaimReply => {
  return { status: 'granted', fencingToken, validUntilMs, othersWait }
}
const waiting = (nextEndMs: number, waiters = 1): ClaimReply => ({ status: 'waiting', ticket: 7, nextEndMs, waiters })

function createTally(replies: readonly (ClaimReply | undefined)[], request: Partial<ClaimRequest> = {}): VoteTally {
  const tally = new VoteTally({ ...REQUEST, ...request }, 7, replies.length)
  for (const [i, reply] of replies.entries()) if (reply !== undefined) tally.recordReply(i, reply, tally.getPushCount(i))
  return tally
}

describe('a granting majority', () => {
  test.each([
    { of: 2, needs: 2 },
    { of: 3, needs: 2 },
    { of: 4, needs: 3 },
    { of: 5, needs: 3 },
    { of: 6, needs: 4 },
  ])('is $needs of $of', ({ of, needs }) => {
    const votes = (count: number) => Array.from({ length: of }, (_, i) => (i < count ? granted(9) : waiting(300)))
    expect(createTally(votes(needs - 1)).getQuorumGrant(NOW)).toBeUndefined()
    expect(createTally(votes(needs)).getQuorumGrant(NOW)).toMatchObject({ grant: { fencingToken: 9 }, isTokenConfirmed: true })
  })

  test('has a lease that lasts as long as a majority of the grants is valid', () => {
    const { grant } = createTally([granted(9, 300), granted(9, 900), granted(9, 600)]).getQuorumGrant(NOW) ?? {}
    expect(grant?.validUntilMs).toBe(600)
  })

  test('does not count expired grants', () => {
    expect(createTally([granted(9, 100), granted(9, 500), undefined]).getQuorumGrant(NOW)).toBeUndefined()
  })

  test('reports other waiters unless a majority has none', () => {
    expect(createTally([granted(9), granted(9, 500, true), undefined]).getQuorumGrant(NOW)?.grant.othersWait).toBe(true)
    expect(createTally([granted(9), granted(9, 500, true), granted(9)]).getQuorumGrant(NOW)?.grant.othersWait).toBe(false)
    expect(createTally([granted(9), granted(9), undefined]).getQuorumGrant(NOW)?.grant.othersWait).toBe(false)
  })

  test('allows handoffs with reserved tokens only, not with time-based tokens', () => {
    expect(createTally([granted(9), granted(9)]).getQuorumGrant(NOW)?.grant).toMatchObject({ allowsHandoff: true, spareTokensOnly: true })
    const last = Number.MAX_SAFE_INTEGER - SPARE_TOKENS + 1
    expect(createTally([granted(last), granted(last)]).getQuorumGrant(NOW)?.grant.allowsHandoff).toBe(false)
  })
})

describe('the token', () => {
  test.each([
    { tokens: [5, 5, 5], token: 5, isTokenConfirmed: true },
    { tokens: [5, 5, undefined], token: 5, isTokenConfirmed: true },
    // One of any two servers knows the last token, so the larger of the two tokens exceeds it.
    { tokens: [5, 8, undefined], token: 8, isTokenConfirmed: false },
    { tokens: [5, 8, 8], token: 8, isTokenConfirmed: true },
    { tokens: [5, 5, 8], token: 5, isTokenConfirmed: true },
    { tokens: [5, 6, 7, 8, 9], token: 7, isTokenConfirmed: true },
    { tokens: [5, 6, 7, undefined, undefined], token: 7, isTokenConfirmed: false },
  ])('for $tokens is $token, confirmed by a majority: $isTokenConfirmed', ({ tokens, token, isTokenConfirmed }) => {
    const result = createTally(tokens.map((value) => (value === undefined ? undefined : granted(value)))).getQuorumGrant(NOW)
    expect([result?.grant.fencingToken, result?.isTokenConfirmed]).toEqual([token, isTokenConfirmed])
  })

  test('is confirmed once a renewal has propagated it', () => {
    const tally = createTally([granted(5), granted(8), undefined])
    tally.recordRenewal(0, 8, 700)
    expect(tally.getQuorumGrant(NOW)).toMatchObject({ grant: { fencingToken: 8 }, isTokenConfirmed: true })
  })

  test.each([
    { tokens: [5, 5, 8], token: 5 },
    { tokens: [8, 8, 5], token: 8 },
    { tokens: [5, 8, undefined], token: undefined },
    { tokens: [5, 8, 9], token: undefined },
    { tokens: [5, 6, 6, 6, 7], token: 6 },
  ])('of a reader granted $tokens is $token, because another reader may have the larger one', ({ tokens, token }) => {
    const tally = createTally(
      tokens.map((value) => (value === undefined ? undefined : granted(value))),
      { mode: 'counted' },
    )
    const result = tally.getQuorumGrant(NOW)
    expect(result?.isTokenConfirmed ? result.grant.fencingToken : undefined).toBe(token)
    // The summary does not report the grant either.
    if (token === undefined) expect(tally.summarize(NOW)).toMatchObject({ status: 'waiting' })
  })

  test('of a majority exceeds those of all earlier majorities, whichever servers formed them', () => {
    const last = [0, 0, 0, 0, 0]
    let before = 0
    for (let round = 1; round < 2_000; round++) {
      // Three of five servers grant. Each token exceeds that server's last token and is close to an erratic clock.
      const majority = [0, 1, 2, 3, 4].sort((a, b) => ((a * 31 + round * 17) % 7) - ((b * 31 + round * 17) % 7) || a - b).slice(0, 3)
      const tally = new VoteTally(REQUEST, 7, 5)
      for (const i of majority) {
        last[i] = Math.max((last[i] as number) + 16, (round * 37) % 1_000)
        tally.recordPush(i, { fencingToken: last[i] as number, validUntilMs: 500 })
      }
      const token = tally.getQuorumGrant(NOW)?.grant.fencingToken as number
      expect(token).toBeGreaterThan(before + SPARE_TOKENS)
      before = token
      // A token is used only after a majority has stored it.
      for (const i of majority) last[i] = Math.max(last[i] as number, token)
    }
  })
})

describe('replies and notifications', () => {
  test('a grant pushed while a request is in flight overrides a waiting reply', () => {
    const tally = createTally([undefined, undefined, undefined])
    const before = tally.getPushCount(0)
    tally.recordPush(0, { fencingToken: 9, validUntilMs: 500 })
    tally.recordReply(0, waiting(300), before)
    expect(tally.isGrantedBy(0)).toBe(true)
    tally.recordReply(0, waiting(300), tally.getPushCount(0))
    expect(tally.isGrantedBy(0)).toBe(false)
  })

  test('ignores a stale notification of a yielded grant', () => {
    const tally = createTally([granted(9), undefined, undefined])
    tally.yieldGrant(0)
    expect(tally.recordPush(0, { fencingToken: 9, validUntilMs: 500 })).toBe(false)
    expect(tally.isGrantedBy(0)).toBe(false)
    expect(tally.recordPush(0, { fencingToken: 25, validUntilMs: 500 })).toBe(true)
  })

  test('a reply never shortens a lease', () => {
    const tally = createTally([granted(9, 800), granted(9, 800)])
    for (const i of [0, 1]) tally.recordReply(i, granted(9, 300), 0)
    expect(tally.getQuorumGrant(NOW)?.grant.validUntilMs).toBe(800)
  })
})

describe('the summary without a quorum grant', () => {
  test('is undefined until a majority has replied', () => {
    expect(createTally([waiting(300), undefined, undefined]).summarize(NOW)).toBeUndefined()
  })

  test('waits for as many lease expirations as a majority needs, with the proposed ticket', () => {
    const summary = createTally([waiting(900, 2), waiting(300, 3), waiting(600)]).summarize(NOW)
    expect(summary).toEqual({ status: 'waiting', ticket: 7, nextEndMs: 600, waiters: 3 })
    // One server has already granted the lock, so one more is enough.
    expect(createTally([granted(9), waiting(300), waiting(600)]).summarize(NOW)).toMatchObject({ nextEndMs: 300 })
  })

  test('is busy for a try-acquire', () => {
    expect(createTally([{ status: 'busy' }, granted(9), { status: 'busy' }], { queue: false }).summarize(NOW)).toEqual({ status: 'busy' })
  })

  test('reports a conflict or cancellation from a single server', () => {
    expect(createTally([waiting(300), { status: 'conflict', limit: 1 }]).summarize(NOW)).toEqual({ status: 'conflict', limit: 1 })
    expect(createTally([{ status: 'conflict', limit: 1 }, { status: 'withdrawn' }]).summarize(NOW)).toEqual({ status: 'withdrawn' })
  })

  test('reports a majority grant that has already expired as granted', () => {
    expect(createTally([granted(9, 50), granted(9, 60), waiting(300)]).summarize(NOW)).toMatchObject({
      status: 'granted',
      validUntilMs: 50,
    })
  })

  test.each([
    ['exclusive', true, 'waiting'],
    ['exclusive', false, 'busy'],
    ['counted', true, 'waiting'],
  ] as const)('an expired grant does not confirm the token of a valid majority (%s, queue: %s)', (mode, queue, status) => {
    const tally = createTally([granted(9, 50), granted(9), granted(12)], { mode, queue })
    expect(tally.getQuorumGrant(NOW)?.isTokenConfirmed).toBe(false)
    expect(tally.summarize(NOW)?.status).toBe(status)
  })
})

test('a new claim has reached no node, so there is nothing to cancel', () => {
  expect(new VoteTally(REQUEST, 7, 2)).toMatchObject({ sent: [false, false], inDoubt: [false, false] })
})

test('a reply extends a grant that was pushed while its request was in flight', () => {
  const tally = createTally([undefined, granted(9, 900)])
  tally.recordPush(0, { fencingToken: 9, validUntilMs: 200 })
  tally.recordReply(0, granted(9, 900), 0)
  expect(tally.getQuorumGrant(NOW)?.grant.validUntilMs).toBe(900)
})
