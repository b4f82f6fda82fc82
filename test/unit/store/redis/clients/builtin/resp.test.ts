import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { encodeCommand, RespDecoder } from '../../../../../../src/store/redis/clients/builtin/resp.js'
import { ClientError } from '../../../../../../src/store/redis/clients/client.js'
import { fuzzParams } from '../../../../../support/util/fuzz.js'

/** Returns the replies decoded from the chunks. A push message is wrapped as `{ push }`. */
function decode(chunks: readonly (string | Buffer)[]): unknown[] {
  const replies: unknown[] = []
  const decoder = new RespDecoder((reply, isPush) => replies.push(isPush ? { push: reply } : reply))
  for (const chunk of chunks) {
    const buffer = Buffer.from(chunk)
    decoder.write(buffer)
    // The transport reuses its buffer.
    buffer.fill(0)
  }
  return replies
}

/** An encoded value and its expected decoded form. */
interface Case {
  readonly line: string
  readonly value: unknown
}

const bulk = (kind: string, text: string): string => `${kind}${Buffer.byteLength(text)}\r\n${text}\r\n`
const error = (text: string): ClientError => new ClientError('REPLY', text, /^[A-Z]+/.exec(text)?.[0] ?? 'ERR')

describe('decodes each reply type', () => {
  const CASES: Record<string, [line: string, value: unknown]> = {
    status: ['+OK\r\n', 'OK'],
    'an empty status': ['+\r\n', ''],
    error: ['-WRONGPASS no such user\r\n', error('WRONGPASS no such user')],
    'bulk error': [bulk('!', 'SYNTAX a\r\nb'), error('SYNTAX a\r\nb')],
    integer: [':-12\r\n', -12],
    'integer with a plus sign': [':+12\r\n', 12],
    'bulk string': [bulk('$', 'ünïcödé 鍵 🔒\r\n'), 'ünïcödé 鍵 🔒\r\n'],
    'empty bulk string': ['$0\r\n\r\n', ''],
    'verbatim string': [bulk('=', 'txt:role:master'), 'role:master'],
    'null bulk string': ['$-1\r\n', null],
    'null array': ['*-1\r\n', null],
    null: ['_\r\n', null],
    true: ['#t\r\n', true],
    false: ['#f\r\n', false],
    double: [',-1.5e3\r\n', -1_500],
    infinity: [',-inf\r\n', Number.NEGATIVE_INFINITY],
    'not a number': [',nan\r\n', Number.NaN],
    'big number': ['(-3492890328409238509324850943850943825024385\r\n', '-3492890328409238509324850943850943825024385'],
    'empty array': ['*0\r\n', []],
    'array containing an error': ['*3\r\n:1\r\n*1\r\n-ERR no\r\n*0\r\n', [1, [error('ERR no')], []]],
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

test('strips the arguments that the server echoes in an error', () => {
  const [decoded] = decode(["-ERR unknown command 'HELLO', with args beginning with: '3' 'AUTH' 'default' 's3cret'\r\n"])
  expect(decoded).toMatchObject({ code: 'REPLY', replyCode: 'ERR', message: "ERR unknown command 'HELLO'" })
})

const text = fc.string({ unit: 'binary' }).map((value) => Buffer.from(value).toString())
const line = fc.string({ unit: 'grapheme' }).map((value) => value.replace(/[\r\n]/g, ' '))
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

function splitAt(bytes: Buffer, offsets: readonly number[]): Buffer[] {
  const ends = [...new Set(offsets.map((offset) => offset % (bytes.length + 1)))].sort((a, b) => a - b)
  return [...ends, bytes.length].map((end, i) => bytes.subarray(ends[i - 1] ?? 0, end))
}

test('decodes any reply sequence, however it is split into chunks', () => {
  const property = fc.property(fc.array(reply, { maxLength: 8 }), fc.array(fc.nat(), { maxLength: 20 }), (replies, offsets) => {
    const bytes = Buffer.from(replies.map((item) => item.line).join(''))
    expect(decode(splitAt(bytes, offsets))).toEqual(replies.map((item) => item.value))
  })
  fc.assert(property, fuzzParams(300))
})

test('rejects or buffers invalid input, and never emits more replies than input bytes', () => {
  const piece = fc.oneof(
    fc.uint8Array({ maxLength: 30 }).map((bytes) => Buffer.from(bytes)),
    fc
      .constantFrom('$', '*', '%', '>', '|', '=', '-1', '1', '3', '99999999999', '\r\n', '\r', '\n', 'message', ':', '+')
      .map((item) => Buffer.from(item)),
    reply.map((item) => Buffer.from(item.line)),
  )
  const property = fc.property(fc.array(piece, { maxLength: 20 }), (pieces) => {
    let replyCount = 0
    const decoder = new RespDecoder(() => replyCount++)
    try {
      for (const chunk of pieces) decoder.write(chunk)
    } catch (thrown) {
      expect(thrown).toEqual(new Error('the server sent data that is not valid RESP'))
    }
    expect(replyCount).toBeLessThanOrEqual(Buffer.concat(pieces).length)
  })
  fc.assert(property, fuzzParams(1_000))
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
])('rejects %j as invalid RESP', (bytes) => {
  expect(() => decode([bytes])).toThrow('not valid RESP')
})

test('rejects an overlong unterminated line', () => {
  expect(() => decode(new Array(40).fill('+'.repeat(50_000)))).toThrow('not valid RESP')
})

describe('decodes in linear time', () => {
  const CHUNK_BYTES = 1_000
  const measureCpuMs = (bytes: Buffer): number => {
    const chunks = Array.from({ length: Math.ceil(bytes.length / CHUNK_BYTES) }, (_, i) =>
      bytes.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES),
    )
    let replyCount = 0
    const decoder = new RespDecoder(() => replyCount++)
    const before = process.cpuUsage()
    for (const chunk of chunks) decoder.write(chunk)
    const elapsedMs = process.cpuUsage(before).user / 1_000
    expect(replyCount).toBe(1)
    return elapsedMs
  }

  // Each case would take minutes if the decoder reassembled its input on every chunk.
  test.each([
    ['a long string', bulk('$', 'x'.repeat(20_000_000))],
    ['a long array', `*1000000\r\n${':1\r\n'.repeat(1_000_000)}`],
    ['a deeply nested array', `${'*2\r\n:1\r\n'.repeat(500_000)}:1\r\n`],
  ])('%s', (_, encoded) => {
    expect(measureCpuMs(Buffer.from(encoded))).toBeLessThan(10_000)
  })
})

test('encodes a command as an array of bulk strings with lengths in bytes', () => {
  expect(encodeCommand(['SET', 'ü', ''])).toBe('*3\r\n$3\r\nSET\r\n$2\r\nü\r\n$0\r\n\r\n')
})
