/**
 * Limits the data in one request or reply. A hundred rows usually have a few kilobytes, but with cached results they can have 100 MB. Such a
 * statement would time out, and so would each of its retries.
 */

/**
 * The size of a row is unknown before it is read. A statement that reads several rows therefore gives each an equal share of this limit,
 * and returns only the size of a larger one. A single row is always returned.
 */
export const MAX_REPLY_BYTES = 8_000_000

/** The most characters in the first part of a write, when the speed of the network and the server is still unknown. */
export const FIRST_WRITE_LENGTH = 1_000_000
const MAX_WRITE_LENGTH = 8_000_000
/** How long a part should take: much less than a statement's timeout, and much more than a round trip. */
const TARGET_WRITE_MS = 1_500

/** Sizes a part by the speed of the previous one. With a round trip for each result, leases would expire before their results were stored. */
export function getNextWriteLength(previousLength: number, elapsedMs: number): number {
  const length = (previousLength * TARGET_WRITE_MS) / Math.max(1, elapsedMs)
  return Math.min(MAX_WRITE_LENGTH, Math.max(FIRST_WRITE_LENGTH, length))
}

/** A row that exceeded its share of a reply. */
export interface OmittedRow {
  readonly key: string
  readonly bytes: number
}

/** Groups keys so that each row fits its share. Every group is smaller than the read that omitted its rows, so repeated reads end. */
export function groupOmittedRows(rows: readonly OmittedRow[]): string[][] {
  const groups: string[][] = []
  for (const { key, bytes } of [...rows].sort((a, b) => a.bytes - b.bytes)) {
    const group = groups.at(-1)
    const fits = group !== undefined && (group.length + 1) * bytes <= MAX_REPLY_BYTES
    if (fits) group.push(key)
    else groups.push([key])
  }
  return groups
}

/** Splits items into consecutive batches. Only a batch with a single item can exceed `maxLength`. */
export function splitByLength<Item>(items: readonly Item[], maxLength: number, getLength: (item: Item) => number): Item[][] {
  const batches: Item[][] = []
  let batchLength = Number.POSITIVE_INFINITY
  for (const item of items) {
    const length = getLength(item)
    if (batchLength + length > maxLength) {
      batches.push([])
      batchLength = 0
    }
    batches.at(-1)?.push(item)
    batchLength += length
  }
  return batches
}
