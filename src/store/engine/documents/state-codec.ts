/**
 * Serializes the state of a lock. Every update reads and writes it, so the format is compact: positional arrays, without trailing defaults.
 * Waiters are encoded separately, because renewals do not need them.
 */

import { getSessionId } from '../../../util/claim-id.js'
import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { StoreFailure } from '../../store.js'
import {
  type CachedResultEntry,
  type ClaimParams,
  createSharedState,
  type HolderEntry,
  NEVER_MS,
  type SharedState,
  type WaiterEntry,
} from '../rules/lock-state.js'
import type { LockDocument } from './backend.js'
import { EntryListCodec } from './entry-list-codec.js'
import { packPools, unpackPools } from './pool-codec.js'

/** Some timestamps are estimates, which can be ahead of the server's clock by less than this. */
const ROLLBACK_TOLERANCE_MS = 1_000

/** The numbers are keepForMs, priority, permits (0: exclusive), limit and acceptCachedResult. Trailing zeros are omitted. */
type ClaimFields = [id: string, info: string, ttlMs: number, ...number[]]
const CLAIM_FIELD_COUNT = 8
/** The session to which a holder is bound: its ID, 1 for the session of the claim's ID, or 0 for none. */
type BoundTo = string | 0 | 1
type HolderFields = [fencingToken: number, sinceMs: number, expiresAtMs: number, isRetained: 0 | 1, boundTo: BoundTo, ...ClaimFields]
/** `lastSeenMs` is 0 for `isMonitored`. A `connectionKey` comes last, after all fields of the claim. */
type WaiterFields = [ticket: number, sinceMs: number, lastSeenMs: number, ...ClaimFields]

/**
 * The first line, without the array of {@link HolderFields} that precedes these fields as `held` if the lock is held. The field names, and
 * those of {@link StoredResult}, must not change: other versions read them.
 */
interface StoredState {
  readonly withdrawn?: readonly [id: string, untilMs: number][] | undefined
  readonly outcome?: StoredResult | undefined
  readonly guard?: number | undefined
  readonly last: readonly [token: number, ticket: number, usedMs: number]
}

interface StoredResult {
  readonly text: string
  readonly ticket: number
  readonly untilMs: number
  readonly keptUntilMs: number
}

/** Occurs near the start of a document if the lock is held, and nowhere else: JSON escapes the quotes in user-supplied strings. */
export const HELD_MARKER = '{"held"'

const HELD_PREFIX = `${HELD_MARKER}:`

/** The codecs of documents with at least this many characters, about 20 entries, are kept for the next update. */
const LONG_DOCUMENT_LENGTH = 4_000
const MAX_KEPT_CODECS = 100

/** By lock name. The stores of a process share them, and the garbage collector frees those that are no longer used. */
const keptCodecs = new BoundedMap<string, WeakRef<ListCodecs>>(MAX_KEPT_CODECS)

interface ListCodecs {
  readonly holders: EntryListCodec<HolderEntry, HolderFields>
  readonly queue: EntryListCodec<WaiterEntry, WaiterFields>
}

function createListCodecs(): ListCodecs {
  return { holders: new EntryListCodec(encodeHolder, decodeHolder), queue: new EntryListCodec(encodeWaiter, decodeWaiter) }
}

/** Returns the codecs with which to decode a lock's document, and to encode its next state. */
export function getListCodecs(name: string, document: LockDocument | undefined): ListCodecs {
  if (document === undefined || document.state.length + (document.queue?.length ?? 0) < LONG_DOCUMENT_LENGTH) return createListCodecs()
  const kept = keptCodecs.get(name)?.deref()
  if (kept !== undefined) return kept
  const codecs = createListCodecs()
  keptCodecs.set(name, new WeakRef(codecs))
  return codecs
}

const withoutTime = (state: string): string => state.slice(state.indexOf(' ') + 1)

/** Serializes a state, prefixed with the time of the write. If the state has not changed, returns the `previous` document instead. */
export function encodeState(state: SharedState, nowMs: number, previous?: LockDocument, codecs = createListCodecs()): LockDocument {
  const { holders, tombstones, cachedResult } = state
  const stored: StoredState = {
    withdrawn: tombstones.length > 0 ? tombstones.map(({ id, expiresAtMs }) => [id, expiresAtMs]) : undefined,
    outcome: cachedResult && toStoredResult(cachedResult),
    guard: state.guardMark,
    last: [state.lastToken, state.lastTicket, state.lastHeldMs],
  }
  const fields = JSON.stringify(stored)
  const line = holders.length > 0 ? `${HELD_PREFIX}${codecs.holders.encode(packPools(holders))},${fields.slice(1)}` : fields
  const queue = state.queue.length > 0 ? codecs.queue.encode(state.queue) : null

  const isUnchanged = previous !== undefined && withoutTime(previous.state) === line && (previous.queue ?? null) === queue
  return isUnchanged ? previous : { state: `${nowMs} ${line}`, queue }
}

/** @param latestMs the latest that the backend's time can be. A state from a later time shows that the clock was set back */
export function decodeState(document: LockDocument | undefined, latestMs: number, codecs = createListCodecs()): SharedState {
  if (document === undefined) return createSharedState()
  const line = withoutTime(document.state)
  const isHeld = line.startsWith(HELD_PREFIX)
  const holders = isHeld ? unpackPools(codecs.holders.decode(line.slice(HELD_PREFIX.length))) : []
  const fields = isHeld ? `{${line.slice(HELD_PREFIX.length + codecs.holders.textLength + 1)}` : line
  const { withdrawn = [], outcome, guard, last } = JSON.parse(fields) as StoredState
  const state: SharedState = {
    holders,
    queue: document.queue ? codecs.queue.decode(document.queue) : [],
    tombstones: withdrawn.map(([id, expiresAtMs]) => ({ id, expiresAtMs })),
    cachedResult: outcome && fromStoredResult(outcome),
    lastToken: last[0],
    lastTicket: last[1],
    lastHeldMs: last[2],
  }
  if (guard !== undefined) state.guardMark = guard
  adjustForClockRollback(state, getWriteTimeMs(document), latestMs)
  return state
}

/** Like {@link decodeState}. @throws StoreFailure with the lock's name if the document is damaged */
export function decodeLock(name: string, document: LockDocument | undefined, latestMs: number, codecs?: ListCodecs): SharedState {
  try {
    return decodeState(document, latestMs, codecs)
  } catch {
    // The parser's error is left out, because it can quote a result or the ID of a holder.
    throw new StoreFailure('refused', `the stored state of lock ${JSON.stringify(name)} is damaged. See docs/stores.md#damaged-rows`)
  }
}

export function getWriteTimeMs(document: LockDocument | undefined): number {
  return document === undefined ? 0 : Number.parseFloat(document.state)
}

/** For a backend that stores a document as one string. */
export function joinDocument({ state, queue }: LockDocument): string {
  return queue ? `${state}\n${queue}` : state
}

export function splitDocument(text: string): LockDocument {
  const end = text.indexOf('\n')
  return end === -1 ? { state: text, queue: null } : { state: text.slice(0, end), queue: text.slice(end + 1) }
}

/** Like the next two functions, this is much cheaper than decoding. The text of a user can cause a false match. */
export function mentionsSession({ state, queue }: LockDocument, sessions: readonly string[]): boolean {
  return sessions.some((session) => state.includes(session) || queue?.includes(session))
}

/** Returns the number of waiters ahead of the first one of these sessions, if they have one. */
export function findQueuePosition({ queue }: LockDocument, sessions: readonly string[]): number | undefined {
  const offsets = sessions.map((session) => queue?.indexOf(`"${session}.`) ?? -1).filter((offset) => offset >= 0)
  if (!queue || offsets.length === 0) return undefined

  const textAhead = queue.slice(0, Math.min(...offsets))
  return textAhead.split('],[').length - 1
}

export function findFirstToken({ state }: LockDocument): string | undefined {
  return /\[\[(\d+)/.exec(state)?.[1]
}

/** If the clock was set back since the state was written, shifts all of its times by the same amount, so that leases do not get longer. */
function adjustForClockRollback(state: SharedState, writtenMs: number, latestMs: number): void {
  const rollbackMs = writtenMs - latestMs
  if (rollbackMs < ROLLBACK_TOLERANCE_MS) return
  const shift = (atMs: number) => (atMs < NEVER_MS ? atMs - rollbackMs : atMs)
  state.holders = state.holders.map((entry) => ({ ...entry, sinceMs: shift(entry.sinceMs), expiresAtMs: shift(entry.expiresAtMs) }))
  state.queue = state.queue.map((entry) => ({ ...entry, sinceMs: shift(entry.sinceMs), lastSeenMs: shift(entry.lastSeenMs) }))
  state.tombstones = state.tombstones.map((entry) => ({ ...entry, expiresAtMs: shift(entry.expiresAtMs) }))
  state.lastHeldMs = shift(state.lastHeldMs)
  const { cachedResult } = state
  if (cachedResult === undefined) return
  cachedResult.freshUntilMs = shift(cachedResult.freshUntilMs)
  cachedResult.retainUntilMs = shift(cachedResult.retainUntilMs)
}

/** Returns when the leases and the cached result of a state end. */
export function getEndTimesMs({ holders, cachedResult }: SharedState): number[] {
  const timesMs = holders.map(({ expiresAtMs }) => expiresAtMs)
  if (cachedResult !== undefined) timesMs.push(cachedResult.freshUntilMs)
  return timesMs
}

/**
 * Whether an update would cut an entry short if `nowMs` were ahead of the clock with which the document was written: it expires the entry,
 * or keeps it under a timestamp from which the next process would infer a rollback.
 */
export function isClockCritical(document: LockDocument, endTimesMs: readonly number[], next: SharedState, nowMs: number): boolean {
  if (endTimesMs.length === 0) return false
  const writtenMs = getWriteTimeMs(document)
  const keptMs = nowMs - writtenMs < ROLLBACK_TOLERANCE_MS ? [] : getEndTimesMs(next)
  return endTimesMs.some((endMs) => {
    const wasRunning = endMs > writtenMs
    const hasExpired = endMs <= nowMs
    return wasRunning && (hasExpired || keptMs.includes(endMs))
  })
}

function toStoredResult(result: CachedResultEntry): StoredResult {
  return { text: result.text, ticket: result.maxTicket, untilMs: result.freshUntilMs, keptUntilMs: result.retainUntilMs }
}

function fromStoredResult(stored: StoredResult): CachedResultEntry {
  return { text: stored.text, maxTicket: stored.ticket, freshUntilMs: stored.untilMs, retainUntilMs: stored.keptUntilMs }
}

function encodeHolder({ claim, fencingToken, sinceMs, expiresAtMs, isRetained, session }: HolderEntry): HolderFields {
  const boundTo = encodeBoundTo(session, claim.id)
  return [fencingToken, sinceMs, expiresAtMs, isRetained ? 1 : 0, boundTo, ...encodeClaim(claim)]
}

function decodeHolder([fencingToken, sinceMs, expiresAtMs, isRetained, boundTo, ...fields]: HolderFields): HolderEntry {
  const claim = decodeClaim(fields)
  const session = decodeBoundTo(boundTo, claim.id)
  return { claim, fencingToken, sinceMs, expiresAtMs, session, isRetained: isRetained === 1 }
}

function encodeBoundTo(session: string | undefined, claimId: string): BoundTo {
  if (session === undefined) return 0
  return session === getSessionId(claimId) ? 1 : session
}

function decodeBoundTo(boundTo: BoundTo, claimId: string): string | undefined {
  if (boundTo === 0) return undefined
  return boundTo === 1 ? getSessionId(claimId) : boundTo
}

function encodeWaiter({ claim, ticket, sinceMs, lastSeenMs, isMonitored, connectionKey }: WaiterEntry): WaiterFields {
  return [ticket, sinceMs, isMonitored ? 0 : lastSeenMs, ...encodeClaim(claim, connectionKey)]
}

function decodeWaiter([ticket, sinceMs, lastSeenMs, ...fields]: WaiterFields): WaiterEntry {
  const connectionKey = fields[CLAIM_FIELD_COUNT] as number | undefined
  return { claim: decodeClaim(fields), ticket, sinceMs, lastSeenMs: lastSeenMs || sinceMs, isMonitored: lastSeenMs === 0, connectionKey }
}

function encodeClaim(claim: ClaimParams, connectionKey = 0): ClaimFields {
  const { id, info, ttlMs, keepForMs = 0, priority, mode, permits, limit, acceptCachedResult } = claim
  const fields: ClaimFields = [id, info, ttlMs, keepForMs, priority, mode === 'exclusive' ? 0 : permits, limit, acceptCachedResult ? 1 : 0]
  if (connectionKey !== 0) fields.push(connectionKey)
  while (fields.at(-1) === 0) fields.pop()
  return fields
}

function decodeClaim(fields: ClaimFields): ClaimParams {
  const [id, info, ttlMs, keepForMs = 0, priority = 0, permits = 0, limit = 0, acceptCachedResult = 0] = fields
  if (typeof id !== 'string') throw new SyntaxError('An entry in the state of a lock has no ID')
  return {
    id,
    mode: permits === 0 ? 'exclusive' : 'counted',
    permits: permits === 0 ? 1 : permits,
    limit,
    ttlMs,
    priority,
    info,
    acceptCachedResult: acceptCachedResult === 1,
    keepForMs: keepForMs === 0 ? undefined : keepForMs,
  }
}
