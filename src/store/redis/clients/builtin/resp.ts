/** Writes and reads RESP, the protocol of Redis, in its versions 2 and 3. Replies may arrive in any number of chunks. */

import { constants } from 'node:buffer'
import { replyError } from '../client.js'

const [LF, CR, PLUS, MINUS, ZERO] = [10, 13, 43, 45, 48]
/** The first character of a reply tells its type. */
const KINDS = '$:*+-_#,(!=%~|>'
/** How many items an array may have. */
const MOST_ITEMS = 2 ** 32 - 1
/** How long a number, a status or an error may be, in bytes. */
const LONGEST_LINE = 2 ** 20

/** The value at the cursor is not complete yet. */
const MORE = Symbol('more')
/** The value is a list, whose items follow. */
const LIST = Symbol('list')

interface PartialAggregate {
  readonly kind: string
  readonly count: number
  readonly items: unknown[]
  /** The list that contains this one. */
  readonly parent: PartialAggregate | undefined
}

export function encodeCommand(args: readonly string[]): string {
  let text = `*${args.length}\r\n`
  for (const arg of args) text += `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`
  return text
}

/**
 * Reads replies: texts, numbers, booleans, null, a `ClientError` for an error, and lists of these. A map becomes a flat list of names and
 * values, as in RESP2.
 */
export class RespDecoder {
  /** The beginning of a value that is not complete yet. */
  private parts: Buffer[] = []
  private size = 0
  /** How many bytes must be there before they are read again, so that many chunks are joined only once. 0: the end of a line is needed. */
  private needed = 0
  private at = 0
  /** The innermost list that is not complete yet. */
  private list: PartialAggregate | undefined

  /** @param told called with every reply. `isPush`: the server has sent it without a request */
  constructor(private readonly told: (reply: unknown, isPush: boolean) => void) {}

  /** @throws Error this is not RESP, or `told` has thrown. The connection can't be used any more */
  write(chunk: Buffer): void {
    const bytes = this.parts.length === 0 ? chunk : this.joined(chunk)
    this.at = 0
    while (this.at < bytes.length) {
      const start = this.at
      const value = this.read(bytes, start)
      if (value === MORE) {
        this.parts = [bytes.subarray(start)]
        this.size = bytes.length - start
        return
      }
      if (this.list === undefined) this.told(value, false)
      else {
        if (value !== LIST) this.list.items.push(value)
        this.endLists()
      }
    }
  }

  /** Joins a chunk with the ones before. Returns no bytes as long as the value can't be complete. */
  private joined(chunk: Buffer): Buffer {
    const { parts, needed } = this
    parts.push(chunk)
    this.size += chunk.length
    if (needed === 0 ? !chunk.includes(LF) : this.size < needed) {
      if (needed === 0 && this.size > LONGEST_LINE) throw notResp()
      return chunk.subarray(0, 0)
    }
    this.parts = []
    return Buffer.concat(parts, this.size)
  }

  private read(bytes: Buffer, start: number): unknown {
    const kind = String.fromCharCode(bytes[start] as number)
    if (!KINDS.includes(kind)) throw notResp()
    let end = start + 1
    while (end < bytes.length && bytes[end] !== LF) end++
    this.needed = 0
    if (end === bytes.length) return MORE
    this.at = end + 1
    end -= 1
    if (bytes[end] !== CR) throw notResp()
    const from = start + 1
    switch (kind) {
      case '$':
        return this.text(bytes, start, integer(bytes, from, end))
      case ':':
        return integer(bytes, from, end)
      case '*':
      case '~':
      case '>':
        return this.begin(kind, integer(bytes, from, end))
      case '%':
      case '|':
        return this.begin(kind, 2 * integer(bytes, from, end))
      case '_':
        return null
      case '!':
      case '=': {
        const text = this.text(bytes, start, integer(bytes, from, end))
        if (typeof text !== 'string') return text
        // Such a text begins with its format, for example `txt:`.
        return kind === '!' ? replyError(text) : text.slice(4)
      }
      default:
        return scalar(kind, bytes.toString('utf8', from, end))
    }
  }

  private text(bytes: Buffer, start: number, length: number): string | null | typeof MORE {
    if (length === -1) return null
    if (length < 0 || length > constants.MAX_STRING_LENGTH) throw notResp()
    const from = this.at
    const end = from + length
    this.at = end + 2
    if (this.at > bytes.length) {
      this.needed = this.at - start
      return MORE
    }
    if (bytes[end] !== CR || bytes[end + 1] !== LF) throw notResp()
    return bytes.toString('utf8', from, end)
  }

  private begin(kind: string, count: number): null | typeof LIST {
    if (count === -1) return null
    // A push message can only come between two replies.
    if (count < 0 || count > MOST_ITEMS || (kind === '>' && this.list !== undefined)) throw notResp()
    this.list = { kind, count, items: [], parent: this.list }
    return LIST
  }

  private endLists(): void {
    for (let { list } = this; list !== undefined && list.items.length === list.count; list = list.parent) {
      const { kind, items, parent: around } = list
      this.list = around
      // This is an attribute of the next value, and no value itself.
      if (kind === '|') return
      if (around === undefined) this.told(items, kind === '>')
      else around.items.push(items)
    }
  }
}

function integer(bytes: Buffer, from: number, end: number): number {
  const sign = bytes[from]
  const first = sign === MINUS || sign === PLUS ? from + 1 : from
  if (first === end) throw notResp()
  let value = 0
  for (let at = first; at < end; at++) {
    const digit = (bytes[at] as number) - ZERO
    if (digit < 0 || digit > 9) throw notResp()
    value = value * 10 + digit
  }
  return sign === MINUS ? -value : value
}

/** Reads a value that is written in one line. */
function scalar(kind: string, line: string): unknown {
  if (kind === '-') return replyError(line)
  if (kind === '#' && /^[tf]$/.test(line)) return line === 't'
  if (kind === ',' && /^[-+]?(?:\d[\d.e+-]*|inf|nan)$/i.test(line)) return Number(line.replace(/inf/i, 'Infinity'))
  // A big number stays a text.
  if (kind === '+' || (kind === '(' && /^[-+]?\d+$/.test(line))) return line
  throw notResp()
}

function notResp(): Error {
  return new Error('what it sends is not the protocol of Redis')
}
