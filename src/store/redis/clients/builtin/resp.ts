/** An encoder and a streaming decoder for RESP2 and RESP3, the Redis protocol. Replies may be split into chunks at any byte. */

import { constants } from 'node:buffer'
import { replyError } from '../client.js'

const [LF, CR, PLUS, MINUS, ZERO] = [10, 13, 43, 45, 48]
/** The first byte of a value, which identifies its type. */
const TYPE_BYTES = '$:*+-_#,(!=%~|>'
/** The maximum length of a JavaScript array. */
const MAX_ITEMS = 2 ** 32 - 1
/** The maximum length of a number, simple string or simple error. */
const MAX_LINE_BYTES = 2 ** 20

/** Returned when the value at the current offset needs more bytes. */
const INCOMPLETE = Symbol('more')
/** Returned for the header of an aggregate, whose items follow. */
const AGGREGATE = Symbol('list')

interface PartialAggregate {
  readonly kind: string
  readonly count: number
  readonly items: unknown[]
  readonly parent: PartialAggregate | undefined
}

export function encodeCommand(args: readonly string[]): string {
  let text = `*${args.length}\r\n`
  for (const arg of args) text += `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`
  return text
}

/** Decodes replies to strings, numbers, booleans, null, `ClientError`s and arrays of these. Maps become flat arrays, as in RESP2. */
export class RespDecoder {
  /** The chunks of an incomplete value. */
  private chunks: Buffer[] = []
  private bufferedBytes = 0
  /** The byte count to buffer before parsing again, so that many chunks are concatenated only once. 0 means until the end of a line. */
  private neededBytes = 0
  private offset = 0
  /** The innermost incomplete aggregate. */
  private aggregate: PartialAggregate | undefined

  /** @param onReply called with each reply. `isPush` is true for a push message, which the server sends without a request */
  constructor(private readonly onReply: (reply: unknown, isPush: boolean) => void) {}

  get hasPartialReply(): boolean {
    return this.chunks.length > 0 || this.aggregate !== undefined
  }

  /**
   * @param chunk the caller can reuse it afterward
   * @throws {Error} if the data is not RESP or `onReply` throws. The connection is unusable afterward
   */
  write(chunk: Buffer): void {
    const bytes = this.chunks.length === 0 ? chunk : this.concatChunks(chunk)
    this.offset = 0
    while (this.offset < bytes.length) {
      const start = this.offset
      const value = this.readValue(bytes, start)
      if (value === INCOMPLETE) {
        this.chunks = [Buffer.from(bytes.subarray(start))]
        this.bufferedBytes = bytes.length - start
        return
      }
      if (this.aggregate === undefined) this.onReply(value, false)
      else {
        if (value !== AGGREGATE) this.aggregate.items.push(value)
        this.completeAggregates()
      }
    }
  }

  /** Concatenates a chunk with the buffered ones. Returns an empty buffer as long as the value cannot be complete. */
  private concatChunks(chunk: Buffer): Buffer {
    const { chunks, neededBytes } = this
    chunks.push(Buffer.from(chunk))
    this.bufferedBytes += chunk.length
    if (neededBytes === 0 ? !chunk.includes(LF) : this.bufferedBytes < neededBytes) {
      if (neededBytes === 0 && this.bufferedBytes > MAX_LINE_BYTES) throw createProtocolError()
      return chunk.subarray(0, 0)
    }
    this.chunks = []
    return Buffer.concat(chunks, this.bufferedBytes)
  }

  private readValue(bytes: Buffer, start: number): unknown {
    const kind = String.fromCharCode(bytes[start] as number)
    if (!TYPE_BYTES.includes(kind)) throw createProtocolError()
    let end = start + 1
    while (end < bytes.length && bytes[end] !== LF) end++
    this.neededBytes = 0
    if (end === bytes.length) return INCOMPLETE
    this.offset = end + 1
    end -= 1
    if (bytes[end] !== CR) throw createProtocolError()
    const from = start + 1
    switch (kind) {
      case '$':
        return this.readBulkString(bytes, start, parseInteger(bytes, from, end))
      case ':':
        return parseInteger(bytes, from, end)
      case '*':
      case '~':
      case '>':
        return this.beginAggregate(kind, parseInteger(bytes, from, end))
      case '%':
      case '|':
        return this.beginAggregate(kind, 2 * parseInteger(bytes, from, end))
      case '_':
        return null
      case '!':
      case '=': {
        const text = this.readBulkString(bytes, start, parseInteger(bytes, from, end))
        if (typeof text !== 'string') return text
        // A verbatim string starts with its format, such as `txt:`.
        return kind === '!' ? replyError(text) : text.slice(4)
      }
      default:
        return parseScalar(kind, bytes.toString('utf8', from, end))
    }
  }

  private readBulkString(bytes: Buffer, start: number, length: number): string | null | typeof INCOMPLETE {
    if (length === -1) return null
    if (length < 0 || length > constants.MAX_STRING_LENGTH) throw createProtocolError()
    const from = this.offset
    const end = from + length
    this.offset = end + 2
    if (this.offset > bytes.length) {
      this.neededBytes = this.offset - start
      return INCOMPLETE
    }
    if (bytes[end] !== CR || bytes[end + 1] !== LF) throw createProtocolError()
    return bytes.toString('utf8', from, end)
  }

  private beginAggregate(kind: string, count: number): null | typeof AGGREGATE {
    if (count === -1) return null
    // A push message cannot be nested in another reply.
    if (count < 0 || count > MAX_ITEMS || (kind === '>' && this.aggregate !== undefined)) throw createProtocolError()
    this.aggregate = { kind, count, items: [], parent: this.aggregate }
    return AGGREGATE
  }

  private completeAggregates(): void {
    for (let { aggregate } = this; aggregate !== undefined && aggregate.items.length === aggregate.count; aggregate = aggregate.parent) {
      const { kind, items, parent } = aggregate
      this.aggregate = parent
      // An attribute annotates the next value and is not a value itself.
      if (kind === '|') return
      if (parent === undefined) this.onReply(items, kind === '>')
      else parent.items.push(items)
    }
  }
}

function parseInteger(bytes: Buffer, from: number, end: number): number {
  const sign = bytes[from]
  const first = sign === MINUS || sign === PLUS ? from + 1 : from
  if (first === end) throw createProtocolError()
  let value = 0
  for (let offset = first; offset < end; offset++) {
    const digit = (bytes[offset] as number) - ZERO
    if (digit < 0 || digit > 9) throw createProtocolError()
    value = value * 10 + digit
  }
  return sign === MINUS ? -value : value
}

function parseScalar(kind: string, line: string): unknown {
  if (kind === '-') return replyError(line)
  if (kind === '#' && /^[tf]$/.test(line)) return line === 't'
  if (kind === ',' && /^[-+]?(?:\d[\d.e+-]*|inf|nan)$/i.test(line)) return Number(line.replace(/inf/i, 'Infinity'))
  // A big number stays a string.
  if (kind === '+' || (kind === '(' && /^[-+]?\d+$/.test(line))) return line
  throw createProtocolError()
}

function createProtocolError(): Error {
  return new Error('the server sent data that is not valid RESP')
}
