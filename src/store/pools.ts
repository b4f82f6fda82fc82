/**
 * What the built-in stores have in common for the pools of a rate limiter. A *pool* has the used permits that expire within one step of
 * time, and consists of one *share* for each process. `query()` lists each share as a holder.
 *
 * A stored share is `;<slot><permits>`, followed by `,<receipt>` for each call that can still be refunded. This is a stored format, which
 * `redis/lua/ops/pool.lua` writes too.
 */

/** A request of `LockStore.poolPermits()`. */
export interface PoolRequest {
  readonly name: string
  /** The holder whose permits move to a pool, unless they have moved already. */
  readonly id: string
  /** Permits that expire within the same multiple of this time share a pool, which expires with the last of them. */
  readonly stepMs: number
  /** About when the permits expire, from now. A hint for finding their pool. */
  readonly remainingMs: number
  /** Describes the process. It contains no line break. */
  readonly info: string
  /** A JSON array that describes the processes without a slot of their own. It contains no semicolon. */
  readonly othersInfo: string
  /** Unique letters, digits, `-` and `_`. The share keeps it from the move until the refund, which therefore happens at most once. */
  readonly receipt?: string | undefined
  /** Frees this many of the permits, which may be 0, if their share still has the receipt. */
  readonly refund?: number | undefined
}

export interface Share {
  /** One of {@link PROCESS_SLOTS}, or {@link OTHERS_SLOT}. */
  readonly slot: string
  readonly permits: number
  /** Each is preceded by a comma. */
  readonly receipts: string
}

/** A process keeps its slot in all pools of a lock, so that its info is stored once. */
export const PROCESS_SLOTS = 'abcdefghijklmnopqrst'
export const OTHERS_SLOT = 'u'
export const POOL_PREFIX = 'pool.'

/**
 * The built-in stores that an application can pass as `store`. A wrapper around one forwards `hasPools` and `leaseWatchers`, although it may
 * change the requests that it knows, such as their names, or the replies. Those members therefore count only on these objects themselves.
 */
export const poolingStores = new WeakSet<object>()

/** The token only identifies the share, for `forceRelease()`. It is far below the tokens of grants, which count microseconds. */
export function identifyShare(startMs: number, slot: string): { id: string; fencingToken: number } {
  return { id: `${POOL_PREFIX}${startMs}.${slot}`, fencingToken: startMs * 32 + (slot.charCodeAt(0) % 32) }
}

export function formatShare({ slot, permits, receipts }: Share): string {
  return `;${slot}${permits}${receipts}`
}

const SHARE_PATTERN = /;([a-u])(\d+)([\w,-]*)/g

export function parseShares(text: string): Share[] {
  const shares: Share[] = []
  // Much faster than matchAll(), and a query parses up to 2,100 shares.
  for (let match = SHARE_PATTERN.exec(text); match !== null; match = SHARE_PATTERN.exec(text))
    shares.push({ slot: match[1] as string, permits: Number(match[2]), receipts: match[3] as string })
  return shares
}

/** Adds up the permits of one share or more. It creates no objects, because a database does this for all pools in each request. */
export function sumPermits(text: string): number {
  let permits = 0
  for (let offset = 0; offset >= 0; offset = text.indexOf(';', offset + 1)) permits += Number.parseInt(text.slice(offset + 2), 10)
  return permits
}
