/**
 * The state of a name as a text. It is short, because every change reads and writes it: lists of values without names, with the defaults at
 * the end left out. Waiters are in a second line, which an engine may store apart, because a renewal does not need it.
 */

import { getSessionId } from '../../util/claim-id.js'
import {
  type CachedResultEntry,
  type ClaimParams,
  createLockState,
  type HolderEntry,
  type LockState,
  type WaiterEntry,
} from '../rules/lock-state.js'
import { adjustForClockRollback } from './clock-rollback.js'

type Value = string | number
/** id, info, ttlMs, keepForMs, priority, permits (0: exclusive), limit, orOutcome */
type ClaimFields = [id: string, info: string, ttlMs: number, ...Value[]]

/** The first line. Its field names, and those of {@link StoredResult}, must not change: other versions read them. */
interface StoredState {
  /** fencingToken, sinceMs, endsMs, isKept, session (1: that of its id, 0: none), and the claim */
  readonly held?: readonly Value[][]
  readonly withdrawn?: readonly [id: string, untilMs: number][]
  readonly outcome?: StoredResult
  readonly last: readonly [token: number, ticket: number, usedMs: number]
}

interface StoredResult {
  readonly text: string
  readonly ticket: number
  readonly untilMs: number
  readonly keptUntilMs: number
}

/** Is in a text only if somebody holds the name, and then near the beginning. Users' texts can't contain it, because JSON escapes their quotes. */
export const HELD_MARKER = '{"held"'

/**
 * Makes a text of a state. It begins with the time at which it was written.
 *
 * @param former the text from which the state was read. It is returned if nothing has changed
 */
export function encodeState(state: LockState, nowMs: number, former?: string): string {
  const text = write(state)
  return former !== undefined && former.slice(former.indexOf(' ') + 1) === text ? former : `${nowMs} ${text}`
}

function write({
  holders,
  queue,
  tombstones: withdrawn,
  cachedResult: outcome,
  lastToken,
  lastTicket,
  lastHeldMs: usedMs,
}: LockState): string {
  const stored: StoredState = {
    ...(holders.length > 0 && { held: holders.map(writeHolder) }),
    ...(withdrawn.length > 0 && { withdrawn: withdrawn.map(({ id, expiresAtMs: untilMs }) => [id, untilMs]) }),
    ...(outcome !== undefined && { outcome: toStoredResult(outcome) }),
    last: [lastToken, lastTicket, usedMs],
  }
  const line = JSON.stringify(stored)
  return queue.length > 0 ? `${line}\n${JSON.stringify(queue.map(writeWaiter))}` : line
}

export function decodeState(text: string | undefined, nowMs: number): LockState {
  if (text === undefined) return createLockState()
  const written = text.indexOf(' ')
  const [line, queue = '[]'] = text.slice(written + 1).split('\n') as [string, string?]
  const { held = [], withdrawn = [], outcome, last } = JSON.parse(line) as StoredState
  const [lastToken, lastTicket, usedMs] = last
  const state: LockState = {
    holders: held.map(readHolder),
    queue: (JSON.parse(queue) as Value[][]).map(readWaiter),
    tombstones: withdrawn.map(([id, untilMs]) => ({ id, expiresAtMs: untilMs })),
    ...(outcome !== undefined && { cachedResult: fromStoredResult(outcome) }),
    lastToken,
    lastTicket,
    lastHeldMs: usedMs,
  }
  adjustForClockRollback(state, Number(text.slice(0, written)), nowMs)
  return state
}

function toStoredResult(result: CachedResultEntry): StoredResult {
  return { text: result.text, ticket: result.maxTicket, untilMs: result.freshUntilMs, keptUntilMs: result.retainUntilMs }
}

function fromStoredResult(stored: StoredResult): CachedResultEntry {
  return { text: stored.text, maxTicket: stored.ticket, freshUntilMs: stored.untilMs, retainUntilMs: stored.keptUntilMs }
}

function writeHolder({ claim, fencingToken, sinceMs, expiresAtMs: endsMs, isRetained: isKept, session }: HolderEntry): Value[] {
  const life = session === undefined ? 0 : session === getSessionId(claim.id) ? 1 : session
  return [fencingToken, sinceMs, endsMs, isKept ? 1 : 0, life, ...writeClaim(claim)]
}

function readHolder([fencingToken, sinceMs, endsMs, isKept, life, ...fields]: Value[]): HolderEntry {
  const claim = readClaim(fields as ClaimFields)
  const session = life === 1 ? getSessionId(claim.id) : life === 0 ? undefined : (life as string)
  return {
    claim,
    fencingToken: fencingToken as number,
    sinceMs: sinceMs as number,
    expiresAtMs: endsMs as number,
    session,
    ...(isKept === 1 && { isRetained: true }),
  }
}

/** ticket, sinceMs, seenMs (0: `isSeen`), and the claim */
function writeWaiter({ claim, ticket, sinceMs, lastSeenMs: seenMs, isMonitored: isSeen }: WaiterEntry): Value[] {
  return [ticket, sinceMs, isSeen ? 0 : seenMs, ...writeClaim(claim)]
}

function readWaiter([ticket, sinceMs, seenMs, ...fields]: Value[]): WaiterEntry {
  return {
    claim: readClaim(fields as ClaimFields),
    ticket: ticket as number,
    sinceMs: sinceMs as number,
    lastSeenMs: (seenMs || sinceMs) as number,
    ...(seenMs === 0 && { isMonitored: true }),
  }
}

function writeClaim({
  id,
  info,
  ttlMs,
  keepForMs = 0,
  priority,
  mode,
  permits,
  limit,
  acceptCachedResult: orOutcome,
}: ClaimParams): Value[] {
  const fields = [id, info, ttlMs, keepForMs, priority, mode === 'exclusive' ? 0 : permits, limit, orOutcome ? 1 : 0]
  while (fields.at(-1) === 0) fields.pop()
  return fields
}

function readClaim([id, info, ttlMs, keepForMs = 0, priority = 0, permits = 0, limit = 0, orOutcome = 0]: ClaimFields): ClaimParams {
  return {
    id,
    mode: permits === 0 ? 'exclusive' : 'counted',
    permits: permits === 0 ? 1 : (permits as number),
    limit: limit as number,
    ttlMs,
    priority: priority as number,
    info,
    ...(orOutcome === 1 && { acceptCachedResult: true }),
    ...(keepForMs !== 0 && { keepForMs: keepForMs as number }),
  }
}
