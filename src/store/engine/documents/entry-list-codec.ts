/**
 * Converts the holders or the waiters of a lock to and from a JSON array of flat arrays. An update changes only a few entries of a long
 * list, so the codec remembers the last list, and parses and serializes only the entries that differ from it.
 *
 * The results do not depend on the remembered list, which therefore may be outdated or may never have been written.
 */

/** An array of numbers and strings. */
const ENTRY_PATTERN = /\[[^"\]]*(?:"[^"\\]*(?:\\.[^"\\]*)*"[^"\]]*)*\]/y

export class EntryListCodec<Entry extends { readonly claim: { readonly id: string } }, Fields> {
  private text = '[]'
  private entries: readonly Entry[] = []
  /** The offset of each entry in {@link text}, and then the offset that another entry would have. */
  private offsets: readonly number[] = [1]

  constructor(
    private readonly toFields: (entry: Entry) => Fields,
    private readonly fromFields: (fields: Fields) => Entry,
  ) {}

  /** The length of the text that was last decoded or encoded. */
  get textLength(): number {
    return this.text.length
  }

  /** Decodes the list at the start of `source`, which must not be empty. @throws SyntaxError if there is none */
  decode(source: string): Entry[] {
    if (source.slice(0, this.text.length) === this.text) return this.entries.slice()

    const entries: Entry[] = []
    const offsets = [1]
    let indexById: Map<string, number> | undefined
    let offset = 1
    // The index of the remembered entry that probably comes next. If the text matches it, nothing has to be parsed.
    let expected = 0
    while (source[offset - 1] !== ']') {
      let text = expected < this.entries.length ? this.getText(expected, expected + 1) : undefined
      if (text !== undefined && source.slice(offset, offset + text.length) === text) {
        entries.push(this.entries[expected] as Entry)
        expected += 1
      } else {
        text = readEntryText(source, offset)
        const entry = this.fromFields(JSON.parse(text))
        entries.push(entry)

        // If the entry has changed, or those before it were removed, its remembered successor comes next. A new entry skips none.
        if (expected < this.entries.length) indexById ??= new Map(this.entries.map(({ claim }, index) => [claim.id, index]))
        const rememberedIndex = indexById?.get(entry.claim.id)
        if (rememberedIndex !== undefined) expected = rememberedIndex + 1
      }
      offset += text.length + 1
      offsets.push(offset)
    }
    this.remember(source.slice(0, offset), entries, offsets)
    return entries
  }

  encode(entries: readonly Entry[]): string {
    const parts: string[] = []
    const offsets = [1]
    for (let index = 0, expected = 0; index < entries.length; ) {
      const offset = offsets[index] as number
      const start = this.entries.indexOf(entries[index] as Entry, expected)
      if (start === -1) {
        const text = JSON.stringify(this.toFields(entries[index++] as Entry))
        parts.push(text)
        offsets.push(offset + text.length + 1)
        continue
      }
      // Consecutive unchanged entries are copied in one piece.
      const shift = offset - (this.offsets[start] as number)
      for (expected = start; index < entries.length && entries[index] === this.entries[expected]; index++) {
        offsets.push((this.offsets[++expected] as number) + shift)
      }
      parts.push(this.getText(start, expected))
    }
    this.remember(`[${parts.join(',')}]`, entries, offsets)
    return this.text
  }

  /** Returns the text of the remembered entries from `start` up to, but not including, `end`. */
  private getText(start: number, end: number): string {
    return this.text.slice(this.offsets[start], (this.offsets[end] as number) - 1)
  }

  private remember(text: string, entries: readonly Entry[], offsets: readonly number[]): void {
    this.text = text
    this.entries = entries.slice()
    this.offsets = offsets
  }
}

function readEntryText(source: string, offset: number): string {
  ENTRY_PATTERN.lastIndex = offset
  if (!ENTRY_PATTERN.test(source)) throw new SyntaxError(`Invalid entry in the state of a lock at position ${offset}`)
  return source.slice(offset, ENTRY_PATTERN.lastIndex)
}
