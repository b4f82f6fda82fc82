import { describe, expect, test } from 'vitest'
import {
  classifyServerError,
  getReplyFailure,
  type OperationReply,
  parseClaimReply,
  parseCountReply,
  parseInspectReply,
  parseInteger,
  parseReleaseReply,
  parseRenewReply,
} from '../../../../../src/store/redis/protocol/replies.js'
import { StoreFailure } from '../../../../../src/store/store.js'

const createReply = (...fields: unknown[]): OperationReply => ({ fields, sentAtMs: 1_000, receivedAtMs: 1_040, serverNowMs: 50_000 })

function catchFailure(call: () => unknown): StoreFailure {
  try {
    call()
  } catch (error) {
    expect(error).toBeInstanceOf(StoreFailure)
    return error as StoreFailure
  }
  throw new Error('nothing was thrown')
}

describe('parsing an integer', () => {
  test.each([
    [5, 5],
    [0, 0],
    [-1, -1],
    ['5', 5],
    ['-1', -1],
    ['1700000000000000', 1_700_000_000_000_000],
    [Buffer.from('7'), 7],
    [8n, 8],
  ])('accepts %s', (value, number) => {
    expect(parseInteger(value)).toBe(number)
  })

  test.each([null, undefined, '', ' ', 'x', '1.5', 1.5, Number.NaN, '0x10', '1e3', 2 ** 53, '9007199254740993', [[]], {}, true])(
    'rejects %j',
    (value) => {
      expect(catchFailure(() => parseInteger(value)).kind).toBe('refused')
    },
  )
})

/** Tokens, leases, tickets, times and counts are never negative. */
const NEGATIVE: [number[]][] = [[[1, -7, 5, 0]], [[1, 7, -5, 0]], [[0, -1, 5, 1]], [[0, 1, -5, 1]], [[0, 1, 5, -1]], [[3, -5]]]

describe('the reply to a claim', () => {
  test('granted: the lease counts from before the request was sent', () => {
    expect(parseClaimReply(createReply('1', '1700000000000000', '5000', '1'))).toEqual({
      status: 'granted',
      fencingToken: 1_700_000_000_000_000,
      validUntilMs: 5_999,
      othersWait: true,
      // The server's clock is far behind this token.
      allowsHandoff: false,
    })
    expect(parseClaimReply(createReply('1', '7', '5000', '1'))).toMatchObject({ fencingToken: 7, othersWait: true, allowsHandoff: true })
  })

  test('waiting: the next lease expiry counts from when the reply was received', () => {
    expect(parseClaimReply(createReply('0', '77', '500', '3'))).toEqual({
      status: 'waiting',
      ticket: 77,
      nextEndMs: 1_540,
      waiters: 3,
      newTicket: 50_001_000,
    })
  })

  test.each([
    [[2], { status: 'busy' }],
    [[3, 5], { status: 'conflict', limit: 5 }],
    [['3', '0'], { status: 'conflict', limit: 0 }],
    [[4], { status: 'withdrawn' }],
  ])('%j', (fields, reply) => {
    expect(parseClaimReply(createReply(...fields))).toEqual(reply)
  })

  test.each([
    [[5, 'p:a'], "p:a holds a halocksmith 2 lock: a process of that version holds it or crashed while holding it. Use protocol: 'setnx'"],
    [['5', 'p:a', 'text'], 'p:a holds a string that is not a halocksmith 2 lock'],
  ])('%j is a conflict', (fields, description) => {
    expect(() => parseClaimReply(createReply(...fields))).toThrow(
      expect.objectContaining({ kind: 'conflict', message: expect.stringContaining(description) }),
    )
  })

  test.each([[[]], [[7]], [[1]], [[1, 'x', 5, 0]], [[1, 7, 5]], [[0, 1]], [[0, 1, 5]], [[null]], [['granted']], ...NEGATIVE])(
    'rejects %j as malformed',
    (fields) => {
      expect(catchFailure(() => parseClaimReply(createReply(...fields)))).toMatchObject({ kind: 'refused' })
    },
  )
})

test('the reply to a renewal', () => {
  expect(parseRenewReply(createReply(1, 7), 300)).toEqual({ status: 'held', validUntilMs: 1_299, fencingToken: 7 })
  expect(parseRenewReply(createReply('0'), 300)).toEqual({ status: 'lost' })
  expect(parseRenewReply(createReply(2, 7), 300)).toEqual({ status: 'held', validUntilMs: 1_299, fencingToken: 7, tokenRefused: true })
  expect(catchFailure(() => parseRenewReply(createReply(3), 300)).kind).toBe('refused')
  expect(catchFailure(() => parseRenewReply(createReply(), 300)).kind).toBe('refused')
})

test('the reply to a release', () => {
  expect(parseReleaseReply(createReply(1))).toEqual({ status: 'released' })
  expect(parseReleaseReply(createReply(0))).toEqual({ status: 'absent' })
  expect(catchFailure(() => parseReleaseReply(createReply(7))).kind).toBe('refused')
})

test('the reply to a forced release', () => {
  expect(parseCountReply(createReply('3'))).toBe(3)
})

describe('a failure', () => {
  test.each([
    'LOADING',
    'BUSY',
    'MASTERDOWN',
    'READONLY',
    'NOREPLICAS',
    'CLUSTERDOWN',
    'TRYAGAIN',
    'MOVED',
    'ASK',
    'MISCONF',
    'OOM',
    'NOVOTE',
    'UNBLOCKED',
  ])('%s is retryable', (code) => {
    expect(classifyServerError(code, `${code} wait`)).toMatchObject({ kind: 'unreachable', message: `${code} wait` })
  })

  test.each(['NOPERM', 'NOAUTH', 'WRONGPASS', 'ERR', 'NOSCRIPT', 'UNKILLABLE'])('%s is permanent', (code) => {
    expect(classifyServerError(code, `${code} no`)).toMatchObject({ kind: 'refused', message: `${code} no` })
  })

  test('WRONGTYPE is a conflict and names the key', () => {
    const { kind, message } = classifyServerError('WRONGTYPE', 'WRONGTYPE Operation against a key', 'p:{a}')
    expect(kind).toBe('conflict')
    expect(message).toContain('p:{a}')
    expect(message).toContain('the wrong type')
  })

  test.each(['ERR max number of clients reached', 'ERR max number of clients + cluster connections reached'])(
    'is retryable if the server has reached its connection limit: %s',
    (text) => {
      expect(classifyServerError('ERR', text).kind).toBe('unreachable')
    },
  )

  test.each([
    '@user_script: 200: -READONLY You can not write',
    'ERR Error running script (call to f_1f): @user_script:9: @user_script: 9: -READONLY You can not write',
    'ERR Error running script (call to 1f): @user_script:9: READONLY You can not write',
  ])('is extracted from a script error as Redis 6, KeyDB or Dragonfly formats it: %s', (text) => {
    expect(classifyServerError('ERR', text)).toMatchObject({
      kind: 'unreachable',
      replyCode: 'READONLY',
      message: 'READONLY You can not write',
    })
  })

  test.each([
    ['@user_script: 9: Lua script attempted to execute a command while the cluster is down', 'unreachable'],
    ['@user_script: 9: Unknown Redis command called from Lua script', 'refused'],
    ['user_script:9: attempt to compare number with nil', 'refused'],
  ])('keeps the code ERR if no code follows the script location: %s', (text, kind) => {
    const failure = classifyServerError('ERR', text)
    expect(failure).toMatchObject({ kind, replyCode: 'ERR' })
    expect(failure.message).toContain(`ERR ${text.slice(text.indexOf('9: ') + 3)}`)
  })

  test('is retryable if a demoted primary rejects WAIT without a specific error code', () => {
    const failure = classifyServerError('ERR', 'ERR WAIT cannot be used with replica instances. Please also note')
    expect(failure).toMatchObject({ kind: 'unreachable', replyCode: 'READONLY' })
    expect(classifyServerError('UNBLOCKED', 'UNBLOCKED force unblock from blocking operation').kind).toBe('unreachable')
  })

  test('names the missing permission', () => {
    expect(classifyServerError('NOPERM', 'NOPERM No permissions to access a key', 'p:{a}').message).toContain('grant the user ~p:*')
    expect(classifyServerError('NOPERM', 'NOPERM No permissions to access a key').message).toBe('NOPERM No permissions to access a key')
    const { message } = classifyServerError('ERR', "ERR The user executing the script can't run this command or subcommand", 'p:{a}')
    expect(message).toMatch(/; grant the user .*\+hset.*\+zadd/)
    expect(classifyServerError('ERR', 'ERR something else', 'p:{a}').message).toBe('ERR something else')
  })

  test.each(['Redis command called from Lua script', 'Redis command called from script', 'command called from script'])(
    'lists the required commands if a script calls an unknown one: Unknown %s',
    (text) => {
      expect(classifyServerError('ERR', `ERR Unknown ${text}`).message).toMatch(/; locks need .*HMGET/)
    },
  )

  test('of one operation in a batch is classified by its error code', () => {
    expect(getReplyFailure([1, 2], 'k')).toBeUndefined()
    expect(getReplyFailure([-1, 'WRONGTYPE Operation'], 'k')?.kind).toBe('conflict')
    expect(getReplyFailure(['-1', 'OOM command not allowed'], 'k')?.kind).toBe('unreachable')
    expect(getReplyFailure([-1, '-BUSY a script runs'], 'k')?.kind).toBe('unreachable')
    expect(getReplyFailure([-1, "user_script:5: attempt to index 'x'"], 'k')?.kind).toBe('refused')
    expect(getReplyFailure([-1], 'k')?.kind).toBe('refused')
  })

  test('is never a string reply', () => {
    expect(getReplyFailure('-1 OOM', 'k')).toBeUndefined()
  })

  test.each([null, undefined, 5, {}])('is reported for a reply that is neither a string nor an array: %j', (fields) => {
    expect(getReplyFailure(fields as never, 'k')?.kind).toBe('refused')
  })
})

describe('an inspect reply', () => {
  /** Summary fields for an exclusive holder whose 1 s lease expires in 700 ms, and for the last grant. */
  const SUMMARY = ['token', '49700000', 'mode', 'x', 'used', '1', 'ends', '50700', 'span', '1000']
  const COUNTED = 'c2 50700 1000 49700000 ["h",1]'
  const WAITER = 'c 2 5 30000 -3 1700000000000001 49000 48000 p ["h",2]'
  const inspect = (state: unknown[], queue: unknown[] = [], waiters: unknown[] = []) =>
    parseInspectReply('a', createReply(0, state.length, ...state, queue.length, ...queue, ...waiters), 10_000)

  test('lists holders and waiters', () => {
    expect(inspect([...SUMMARY, 's1.1', 'x["h",1]'], ['1700000000000001 s2.1'], ['s2.1', WAITER])).toEqual({
      held: [
        {
          name: 'a',
          id: 's1.1',
          mode: 'exclusive',
          permits: 1,
          limit: 1,
          info: '["h",1]',
          ageMs: 300,
          fencingToken: 49_700_000,
          expiresInMs: 700,
        },
      ],
      pending: [{ name: 'a', id: 's2.1', mode: 'counted', permits: 2, limit: 5, info: '["h",2]', ageMs: 2_000, priority: -3, position: 1 }],
    })
  })

  test('lists a waiter for many permits of a large semaphore', () => {
    const { pending } = inspect([], ['1700000000000001 s2.1'], ['s2.1', WAITER.replace('c 2 5', 'c 20 500')])
    expect(pending).toMatchObject([{ permits: 20, limit: 500 }])
  })

  test('lists each of several holders', () => {
    const other = COUNTED.replace('c2 50700', 'c1 50900').replace('49700000', '49900000')
    const { held } = inspect(['token', '49900000', 'mode', 'c', 'used', '3', 'limit', '5', 's1.1', COUNTED, 's1.2', other])
    expect(held).toMatchObject([
      { mode: 'counted', permits: 2, limit: 5, fencingToken: 49_700_000, ageMs: 300, expiresInMs: 700 },
      { mode: 'counted', permits: 1, limit: 5, fencingToken: 49_900_000, ageMs: 100, expiresInMs: 900 },
    ])
  })

  test('omits expired, canceled and foreign records', () => {
    const state = ['s1.1', COUNTED.replace('50700', '50000'), 's1.2', 'w60000', 'their.field', 'their value', 'token', '5']
    const { held, pending } = inspect(state, ['1700000000000001 s2.1', '1700000000000002 s2.2'], ['s2.2', WAITER])
    expect(held).toEqual([])
    expect(pending.map(({ id, position }) => [id, position])).toEqual([['s2.2', 1]])
  })

  test('omits a waiter that the script would drop, because it has stopped polling', () => {
    const waiters = ['s2.1', WAITER.replace('49000', '39999'), 's2.2', WAITER.replace('49000', '40000')]
    const { pending } = inspect([], ['1700000000000001 s2.1', '1700000000000002 s2.2'], waiters)
    expect(pending).toMatchObject([{ id: 's2.2', position: 1 }])
  })

  test('omits an expired exclusive holder', () => {
    expect(inspect([...SUMMARY.with(7, '50000'), 's1.1', 'x'])).toEqual({ held: [], pending: [] })
  })

  test("caps the remaining lease at its duration, even if the server's clock jumped", () => {
    expect(inspect([...SUMMARY.with(7, '9999999'), 's1.1', 'x']).held[0]?.expiresInMs).toBe(1_000)
    expect(inspect(['s1.1', COUNTED.replace('50700', '9999999')]).held[0]?.expiresInMs).toBe(1_000)
    expect(inspect(['s1.1', COUNTED.replace('49700000', '60000000')]).held[0]?.ageMs).toBe(0)
  })

  test('accepts info that is empty or contains line breaks', () => {
    const snapshot = inspect(['s1.1', COUNTED.replace('["h",1]', 'a\nb c'), 's1.2', COUNTED.replace('["h",1]', '')])
    expect(snapshot.held.map(({ info }) => info)).toEqual(['a\nb c', ''])
  })

  test.each(['', 'x', '-5', '1.5', '9'.repeat(17)])('omits records with an invalid number: %j', (number) => {
    expect(inspect([...SUMMARY.with(1, number), 's1.1', 'x']).held).toEqual([])
    expect(inspect(['s1.1', COUNTED.replace('49700000', number)]).held).toEqual([])
    const { pending } = inspect([], ['1700000000000001 s2.1'], ['s2.1', WAITER.replace('48000', number)])
    expect(pending).toEqual([])
    expect(inspect(['limit', number, 's1.1', COUNTED]).held[0]?.limit).toBe(0)
  })

  test('is empty for an unused name', () => {
    expect(inspect([])).toEqual({ held: [], pending: [] })
    expect(inspect(['odd'])).toEqual({ held: [], pending: [] })
    // The server's short form of an empty reply.
    expect(parseInspectReply('a', createReply(0))).toEqual({ held: [], pending: [] })
  })

  test.each([[[0, null]], [[0, 5, 'x']], [[0, 0, 'x']]])('is rejected if truncated or malformed: %j', (fields) => {
    expect(catchFailure(() => parseInspectReply('a', createReply(...fields))).kind).toBe('refused')
  })
})

test('names the feature that needs a disabled command', () => {
  expect(classifyServerError('ERR', "ERR unknown command 'WAIT'").message).toContain('; minReplicas requires this command')
})

test.for([
  ['ERR Connection refused', 'unreachable'],
  ['ERR Invalid argument', 'unreachable'],
  ['ERR unknown', 'unreachable'],
  ['ERR Connection aborted', 'unreachable'],
  ['ERR Host is unreachable', 'unreachable'],
  ['ERR Network unreachable', 'unreachable'],
  ['ERR Socket not connected', 'unreachable'],
  ['upstream failure', 'unreachable'],
  ['ERR no server connection avaliable', 'unreachable'],
  ['ERR handle response, backend conn reset', 'unreachable'],
  ["ERR handle request, command 'SCAN' is not allowed", 'refused'],
  ["ERR Invalid argument 'x'", 'refused'],
  ['invalid request', 'refused'],
] as const)("classifies a proxy's error %j as %s", ([text, kind]) => {
  expect(classifyServerError('ERR', text).kind).toBe(kind)
})
