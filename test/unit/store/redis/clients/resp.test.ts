import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { ClientError } from '../../../../../src/store/redis/clients/client.js'
import { Decoder, encode } from '../../../../../src/store/redis/clients/own/resp.js'
import { runs } from '../../../../support/util/fuzz.js'

/** What a decoder tells of chunks; a push is in an object. */
function decode(chunks: readonly (string | Buffer)[]): unknown[] {
  const told: unknown[] = []
  const decoder = new Decoder((reply, isPush) => told.push(isPush ? { push: reply } : reply))
  for (const chunk of chunks) decoder.write(Buffer.from(chunk))
  return told
}

/** A value on the line, and what it is to come out as. */
interface Case {
  readonly line: string
  readonly value: unknown
}

const bulk = (kind: string, text: string): string => `${kind}${Buffer.byteLength(text)}\r\n${text}\r\n`
const error = (text: string): ClientError => new ClientError('REPLY', text, /^[A-Z]+/.exec(text)?.[0] ?? 'ERR')

describe('each type of reply', () => {
  const CASES: Record<string, [line: string, value: unknown]> = {
    status: ['+OK\r\n', 'OK'],
    'an empty status': ['+\r\n', ''],
    error: ['-WRONGPASS no such user\r\n', error('WRONGPASS no such user')],
    'long error': [bulk('!', 'SYNTAX a\r\nb'), error('SYNTAX a\r\nb')],
    integer: [':-12\r\n', -12],
    'integer with a plus': [':+12\r\n', 12],
    text: [bulk('$', 'ünïcödé 鍵 🔒\r\n'), 'ünïcödé 鍵 🔒\r\n'],
    'empty text': ['$0\r\n\r\n', ''],
    'text with its kind': [bulk('=', 'txt:role:master'), 'role:master'],
    'no text': ['$-1\r\n', null],
    'no list': ['*-1\r\n', null],
    null: ['_\r\n', null],
    true: ['#t\r\n', true],
    false: ['#f\r\n', false],
    double: [',-1.5e3\r\n', -1_500],
    infinity: [',-inf\r\n', Number.NEGATIVE_INFINITY],
    'not a number': [',nan\r\n', Number.NaN],
    'a number of any length': ['(-3492890328409238509324850943850943825024385\r\n', '-3492890328409238509324850943850943825024385'],
    'an empty list': ['*0\r\n', []],
    'a list, with an error in it': ['*3\r\n:1\r\n*1\r\n-ERR no\r\n*0\r\n', [1, [error('ERR no')], []]],
    set: ['~1\r\n+a\r\n', ['a']],
    map: ['%2\r\n+a\r\n:1\r\n+b\r\n%0\r\n', ['a', 1, 'b', []]],
    'a value with attributes': ['|1\r\n+ttl\r\n:3600\r\n*2\r\n|1\r\n+a\r\n*1\r\n:0\r\n:1\r\n|0\r\n:2\r\n', [1, 2]],
    push: ['>2\r\n+invalidate\r\n_\r\n', { push: ['invalidate', null] }],
  }

  test.each(Object.entries(CASES))('%s', (_, [line, value]) => {
    const bytes = Buffer.from(line)
    expect(decode([bytes, bytes])).toEqual([value, value])
    // Byte by byte.
    expect(decode(Array.from(bytes, (byte) => Buffer.from([byte])))).toEqual([value])
  })
})

test('an error is told without the arguments that the server repeats', () => {
  const [told] = decode(["-ERR unknown command 'HELLO', with args beginning with: '3' 'AUTH' 'default' 's3cret'\r\n"])
  expect(told).toMatchObject({ code: 'REPLY', replyCode: 'ERR', message: "ERR unknown command 'HELLO'" })
})

const text = fc.string({ unit: 'binary' }).map((one) => Buffer.from(one).toString())
const line = fc.string({ unit: 'grapheme' }).map((one) => one.replace(/[\r\n]/g, ' '))
const list = (kind: string, items: readonly Case[], size = items.length): Case => ({
  line: `${kind}${size}\r\n${items.map((item) => item.line).join('')}`,
  value: items.map((item) => item.value),
})
const { reply } = fc.letrec<{ reply: Case; items: Case[] }>((tie) => ({
  items: fc.array(tie('reply'), { maxLength: 5 }),
  reply: fc.oneof(
    { depthSize: 'small' },
    text.map((value) => ({ line: bulk('$', value), value })),
    line.map((value) => ({ line: `+${value}\r\n`, value })),
    line.map((value) => ({ line: `-ERR ${value}\r\n`, value: expect.any(ClientError) })),
    fc.maxSafeInteger().map((value) => ({ line: `:${value}\r\n`, value })),
    fc
      .double()
      .map((value) => ({ line: `,${String(value).replace('Infinity', 'inf')}\r\n`, value: value === 0 ? expect.any(Number) : value })),
    fc.constantFrom({ line: '_\r\n', value: null }, { line: '$-1\r\n', value: null }, { line: '#t\r\n', value: true }),
    tie('items').map((items) => list('*', items)),
    tie('items').map((items) => list('~', items)),
    tie('items').map((items) => list('%', [...items, ...items], items.length)),
  ),
}))

function cutAt(bytes: Buffer, places: readonly number[]): Buffer[] {
  const ends = [...new Set(places.map((place) => place % (bytes.length + 1)))].sort((a, b) => a - b)
  return [...ends, bytes.length].map((end, i) => bytes.subarray(ends[i - 1] ?? 0, end))
}

test('whatever is sent arrives, wherever it is cut', () => {
  const property = fc.property(fc.array(reply, { maxLength: 8 }), fc.array(fc.nat(), { maxLength: 20 }), (replies, places) => {
    const bytes = Buffer.from(replies.map((one) => one.line).join(''))
    expect(decode(cutAt(bytes, places))).toEqual(replies.map((one) => one.value))
  })
  fc.assert(property, runs(300))
})

test('what is no RESP is refused, or waited for; it never comes to more than was sent', () => {
  const piece = fc.oneof(
    fc.uint8Array({ maxLength: 30 }).map((bytes) => Buffer.from(bytes)),
    fc
      .constantFrom('$', '*', '%', '>', '|', '=', '-1', '1', '3', '99999999999', '\r\n', '\r', '\n', 'message', ':', '+')
      .map((one) => Buffer.from(one)),
    reply.map((one) => Buffer.from(one.line)),
  )
  const property = fc.property(fc.array(piece, { maxLength: 20 }), (pieces) => {
    let told = 0
    const decoder = new Decoder(() => told++)
    try {
      for (const chunk of pieces) decoder.write(chunk)
    } catch (problem) {
      expect(problem).toEqual(new Error('what it sends is not the protocol of Redis'))
    }
    expect(told).toBeLessThanOrEqual(Buffer.concat(pieces).length)
  })
  fc.assert(property, runs(1_000))
})

test.each([
  'HTTP/1.1 400 Bad Request\r\n',
  'SSH-2.0-OpenSSH_9.2',
  '\x15\x03\x01\0\x02\x02\x46',
  'J\0\0\0\x0a8.0.36',
  '$-2\r\n',
  '$\r\n',
  '$5x\r\n',
  '$99999999999999\r\n',
  '*99999999999\r\n',
  `*${'9'.repeat(400)}\r\n`,
  '$2\r\nabc\r\n',
  '+OK\n',
  '#x\r\n',
  ',1x\r\n',
  '(1.5\r\n',
  '*1\r\n>1\r\n+a\r\n',
])('%j is no RESP', (bytes) => {
  expect(() => decode([bytes])).toThrow('not the protocol of Redis')
})

test('a line without an end is given up', () => {
  expect(() => decode(new Array(40).fill('+'.repeat(50_000)))).toThrow('not the protocol of Redis')
})

describe('in linear time', () => {
  const CHUNK = 1_000
  const cpuMsFor = (bytes: Buffer): number => {
    const chunks = Array.from({ length: Math.ceil(bytes.length / CHUNK) }, (_, i) => bytes.subarray(i * CHUNK, (i + 1) * CHUNK))
    let told = 0
    const decoder = new Decoder(() => told++)
    const before = process.cpuUsage()
    for (const chunk of chunks) decoder.write(chunk)
    const tookMs = process.cpuUsage(before).user / 1_000
    expect(told).toBe(1)
    return tookMs
  }

  // Were it put together anew at each chunk, each would take minutes.
  test.each([
    ['a long text', bulk('$', 'x'.repeat(20_000_000))],
    ['a long list', `*1000000\r\n${':1\r\n'.repeat(1_000_000)}`],
    ['a deep list', `${'*2\r\n:1\r\n'.repeat(500_000)}:1\r\n`],
  ])('%s', (_, whole) => {
    expect(cpuMsFor(Buffer.from(whole))).toBeLessThan(10_000)
  })
})

test('a command is a list of texts, counted in bytes', () => {
  expect(encode(['SET', 'ü', ''])).toBe('*3\r\n$3\r\nSET\r\n$2\r\nü\r\n$0\r\n\r\n')
})
