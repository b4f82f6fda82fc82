// @ts-check
/**
 * A minimal RESP2 and RESP3 codec for the test harness. It is independent of the library's codec, so that a bug in one cannot mask a bug in
 * the other.
 */

const CR = 13
const LF = 10
/** Returned by a parse step when the buffer ends in the middle of a value. */
const INCOMPLETE = Symbol('incomplete')

/**
 * A decoded reply: a string, number, boolean, null, {@link ReplyError}, or an array of these. RESP3 maps are flattened to alternating keys
 * and values, as in RESP2.
 *
 * @typedef {any} Reply
 */

/** An error reply. `code` is its first word (`NOSCRIPT`, `WRONGTYPE`, …). */
export class ReplyError extends Error {
  /** @param {string} text */
  constructor(text) {
    super(text)
    this.name = 'ReplyError'
    this.code = text.split(' ', 1)[0] ?? ''
  }
}

/**
 * Encodes a command as an array of bulk strings.
 *
 * @param {readonly (string | number | Buffer)[]} args
 */
export function encodeCommand(args) {
  const parts = args.flatMap((arg) => {
    const bytes = Buffer.isBuffer(arg) ? arg : Buffer.from(String(arg))
    return [Buffer.from(`$${bytes.length}\r\n`), bytes, Buffer.from('\r\n')]
  })
  return Buffer.concat([Buffer.from(`*${args.length}\r\n`), ...parts])
}

/** Splits a byte stream into frames, regardless of chunk boundaries. */
export class RespParser {
  /** @type {Buffer[]} received bytes that do not yet form a complete frame */
  #chunks = []
  #length = 0
  /** The minimum length of the pending frame. Avoids concatenating a large reply again for every chunk. */
  #neededLength = 0
  /** @type {Buffer} the bytes being parsed */
  #buffer = Buffer.alloc(0)
  #offset = 0

  /**
   * Calls `onFrame` for every frame that `chunk` completes. `kind` is the frame's first byte: `*` `$` `+` `-` `:` or, in RESP3, `>` for a
   * push and others; `bytes` is the whole frame.
   *
   * @param {Buffer} chunk
   * @param {(value: Reply, kind: string, bytes: Buffer) => void} onFrame
   */
  push(chunk, onFrame) {
    this.#chunks.push(chunk)
    this.#length += chunk.length
    if (this.#length < this.#neededLength) return
    this.#buffer = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks)
    this.#neededLength = 0
    let start = 0
    while (start < this.#buffer.length) {
      this.#offset = start
      const kind = String.fromCharCode(/** @type {number} */ (this.#buffer[start]))
      const value = this.#readValue()
      if (value === INCOMPLETE) break
      const bytes = this.#buffer.subarray(start, this.#offset)
      start = this.#offset
      onFrame(value, kind, bytes)
    }
    const rest = this.#buffer.subarray(start)
    this.#chunks = rest.length === 0 ? [] : [rest]
    this.#length = rest.length
    this.#neededLength = Math.max(0, this.#neededLength - start)
  }

  /** @returns {Reply} the value that begins at the cursor */
  #readValue() {
    const kind = String.fromCharCode(this.#buffer[this.#offset] ?? 0)
    const line = this.#readLine()
    if (line === INCOMPLETE) return INCOMPLETE
    switch (kind) {
      case '+':
      case '(':
        return line
      case '-':
        return new ReplyError(line)
      case ':':
        return Number(line)
      case ',':
        return Number(line.replace('inf', 'Infinity'))
      case '#':
        return line === 't'
      case '_':
        return null
      case '$':
        return this.#readBulk(Number(line))
      case '=':
        // A verbatim string starts with a three-letter format and a colon.
        return this.#readBulk(Number(line), (text) => text.slice(4))
      case '!':
        return this.#readBulk(Number(line), (text) => new ReplyError(text))
      case '*':
      case '~':
      case '>':
        return this.#readArray(Number(line))
      case '%':
        return this.#readArray(Number(line) * 2)
      case '|':
        // Attributes precede the value that they describe.
        return this.#readArray(Number(line) * 2) === INCOMPLETE ? INCOMPLETE : this.#readValue()
      default:
        // An inline command, such as `PING` typed into a terminal.
        return (kind + line).trim().split(/\s+/)
    }
  }

  /** @returns {any} the text up to the next CR LF, without the type byte */
  #readLine() {
    const end = this.#buffer.indexOf(LF, this.#offset + 1)
    if (end === -1) return INCOMPLETE
    const text = this.#buffer.toString('utf8', this.#offset + 1, this.#buffer[end - 1] === CR ? end - 1 : end)
    this.#offset = end + 1
    return text
  }

  /**
   * @param {number} length
   * @param {(text: string) => Reply} [convert]
   * @returns {Reply}
   */
  #readBulk(length, convert) {
    if (length < 0) return null
    const end = this.#offset + length
    if (this.#buffer.length < end + 2) {
      this.#neededLength = end + 2
      return INCOMPLETE
    }
    const text = this.#buffer.toString('utf8', this.#offset, end)
    this.#offset = end + 2
    return convert ? convert(text) : text
  }

  /**
   * @param {number} length
   * @returns {Reply}
   */
  #readArray(length) {
    if (length < 0) return null
    const list = []
    while (list.length < length) {
      const value = this.#readValue()
      if (value === INCOMPLETE) return INCOMPLETE
      list.push(value)
    }
    return list
  }
}
