/** Parses the replies of the Lua script and classifies server errors. Depending on the client library, numbers may be strings. */

import type {
  ClaimDecision,
  ClaimRecord,
  ClaimReply,
  DowngradeReply,
  HolderRecord,
  ReleaseReply,
  RenewReply,
  ReplaceReply,
  StoreSnapshot,
  WaiterRecord,
} from '../../store.js'
import { StoreFailure } from '../../store.js'
import { ClientError } from '../clients/client.js'
import { hasUnusableSettings, isProxyOutage } from '../clients/shared/library-errors.js'
import { batch } from '../scripts.generated.js'
import { removeOnceMarker } from './once-marker.js'
import { listShares } from './pool-records.js'

/** The reply to one operation, with the timestamps needed to convert server times to the local clock. */
export interface OperationReply {
  /** The space-separated fields of a line, or the array that the script returned. */
  readonly fields: readonly unknown[]
  /** The local time at which the request was sent, or slightly earlier. */
  readonly sentAtMs: number
  /** The local time at which the reply arrived. */
  readonly receivedAtMs: number
  /** The server's Unix time in ms when it handled the request. */
  readonly serverNowMs: number
  /** How many replicas acknowledged the write. Undefined if no WAIT was sent. */
  readonly ackedReplicas?: number | undefined
  /** Whether the request was sent twice, and this is the reply to the second attempt. */
  readonly isRepeated?: boolean | undefined
}

/**
 * Error codes of transient conditions, for which a retry makes sense. OOM: the server is out of memory. MISCONF: it cannot write to its
 * disk. UNBLOCKED: it became a replica during a WAIT.
 */
const TRANSIENT_CODE = /^(?:LOADING|BUSY|MASTERDOWN|READONLY|NOREPLICAS|CLUSTERDOWN|TRYAGAIN|MOVED|ASK|MISCONF|OOM|NOVOTE|UNBLOCKED)$/

/** Transient errors without a code of their own. The second occurs during a slot migration, if a script reads a key it just emptied. */
const TRANSIENT_MESSAGE =
  /max number of clients (?:\+ cluster connections )?reached|attempted to access a non local key|while the cluster is down/

/**
 * Redis 6, KeyDB and Dragonfly prefix an error with its location in the script: `@user_script: 81: -READONLY You can't write …`. For an
 * uncaught error: `ERR Error running script (call to f_…): @user_script:81: @user_script: 81: -READONLY …`.
 */
const SCRIPT_LOCATION = /^.*?(?:@?user_script: ?\d+: )+-?/s

/** A replica's error for WAIT. The preceding write was rejected with READONLY. */
const WAIT_ON_REPLICA = /^ERR (?=WAIT cannot be used with replica)/

/** The script's error for a key that has the right type but holds another application's data. */
const FOREIGN_DATA = /^FOREIGN (\w+) (.*)$/s

/** A sharding proxy cannot reach the server of this request. Its other servers may be up. */
export class ProxyOutageFailure extends StoreFailure {}

/** Converts an error reply to a StoreFailure. `code` is the first word of the reply `text`, and `key` is the key of the request. */
export function classifyServerError(code: string, text: string, key?: string): StoreFailure {
  if (SCRIPT_LOCATION.test(text)) {
    const message = text.replace(SCRIPT_LOCATION, '')
    const innerCode = /^[A-Z]{2,}(?= )/.exec(message)?.[0]
    return classifyServerError(innerCode ?? 'ERR', innerCode === undefined ? `ERR ${message}` : message, key)
  }
  if (WAIT_ON_REPLICA.test(text)) return classifyServerError('READONLY', text.replace(WAIT_ON_REPLICA, 'READONLY '), key)
  const [, type, foreignKey] = FOREIGN_DATA.exec(text) ?? []
  if (type !== undefined)
    return new StoreFailure('conflict', `${foreignKey} holds a ${type} not written by halocksmith. Use another prefix or lock name`)
  if (code === 'WRONGTYPE') return new StoreFailure('conflict', `${key ?? 'a key'} or a related key holds the wrong type: ${text}`)
  if (TRANSIENT_CODE.test(code) || TRANSIENT_MESSAGE.test(text)) return new StoreFailure('unreachable', text, undefined, code)
  if (isProxyOutage(text)) return new ProxyOutageFailure('unreachable', `the proxy cannot reach the server: ${text}`, undefined, code)
  return new StoreFailure('refused', text + getMissingCommandHint(text, key), undefined, code)
}

/** Converts any client error to a StoreFailure. */
export function toStoreFailure(error: unknown, key?: string): StoreFailure {
  if (error instanceof StoreFailure) return error
  const clientError = error instanceof ClientError ? error : new ClientError('CONNECTION', String(error))
  const { code, replyCode, message } = clientError
  if (code === 'REPLY') return classifyServerError(replyCode, message, key)
  return new StoreFailure(code === 'CLOSED' || hasUnusableSettings(clientError) ? 'refused' : 'unreachable', message, error)
}

/** The feature that needs each command, for servers that lack the command. Other missing commands are harmless. */
const NEEDED_FOR: Readonly<Record<string, string>> = {
  EVAL: 'every lock',
  SCAN: 'query() without a name',
  WAIT: 'minReplicas',
}

/** Returns a hint that names the missing permission or command, or ''. Redis 7.0 names neither the keys nor, in a script, the command. */
function getMissingCommandHint(text: string, key: string | undefined): string {
  const feature = NEEDED_FOR[/^ERR .*command\W+(\w+)/i.exec(text)?.[1]?.toUpperCase() ?? '']
  if (feature !== undefined) return `; ${feature} requires this command`
  const isKeyDenied = /^NOPERM .*\bkeys?\b|^ERR The user executing the script can't access at least one of the keys/.test(text)
  if (isKeyDenied && key !== undefined) return `; grant the user ~${key.slice(0, key.lastIndexOf('{'))}*`
  const isDenied = /^ERR The user executing the script (?:can't run this command|is lacking)/.test(text)
  if (!isDenied && !/^ERR Unknown (?:Redis )?command called from/.test(text)) return ''
  const commands = Array.from(batch.matchAll(/redis\.call\('(\w+)'/g), ([, command]) => (isDenied ? `+${command?.toLowerCase()}` : command))
  return `; ${isDenied ? 'grant the user' : 'locks need'} ${[...new Set(commands)].sort().join(' ')}`
}

/** The script's reply to one operation: a line or an array. */
export type RawReply = string | readonly unknown[]

/** Whether a value is what the script returns to the call with this ID. */
export function isReplyTo(callId: string, returned: unknown): boolean {
  const head: unknown = Array.isArray(returned) ? returned[0] : returned
  return replyToString(head).startsWith(callId)
}

/** Splits the script's return value into the server time, the stamp of the grace record and the replies. Returns undefined if it is malformed. */
export function parseBatchReply(
  returned: unknown,
  count: number,
  callId: string,
): { serverNowMs: number; stamp: string | undefined; replies: readonly unknown[] } | undefined {
  const replies: unknown = typeof returned === 'string' ? fastSplit(returned, '\n') : returned
  if (!Array.isArray(replies) || replies.length !== count + 1) return undefined
  const head = replyToString(replies[0])
  const timeEnd = head.indexOf(' ', callId.length)
  // Drop the last three digits before parsing: if the server's date is off by centuries, its time in µs is not a safe integer.
  const serverNowMs = parseDigits(head.slice(callId.length, timeEnd === -1 ? -3 : timeEnd - 3))
  const stamp = timeEnd === -1 ? undefined : head.slice(timeEnd + 1)
  return isNatural(serverNowMs) ? { serverNowMs, stamp, replies } : undefined
}

/** Equivalent to `text.split(separator)`, but twice as fast if there are few parts. */
export function fastSplit(text: string, separator: string): string[] {
  const parts: string[] = []
  let from = 0
  for (let to = text.indexOf(separator); to !== -1; to = text.indexOf(separator, from)) {
    parts.push(text.slice(from, to))
    from = to + 1
  }
  parts.push(from === 0 ? text : text.slice(from))
  return parts
}

/** Returns the failure of one operation in a batch, or undefined if it succeeded. */
export function getReplyFailure(reply: RawReply, key: string): StoreFailure | undefined {
  if (typeof reply === 'string') return undefined
  if (!Array.isArray(reply)) return unexpectedReplyFailure(reply)
  if (reply[0] !== -1 && replyToString(reply[0]) !== '-1') return undefined
  const text = replyToString(reply[1])
  return classifyServerError(/^-?([A-Z]+)\b/.exec(text)?.[1] ?? 'ERR', text, key)
}

/** Returns the size of a cached result or a listing that exceeded the reply budget, or undefined for any other reply. */
export function parseWithheldBytes({ fields }: OperationReply): number | undefined {
  return replyToString(fields[0]) === '7' ? parseNatural(fields[1]) : undefined
}

/** The maximum error of the server time in the scripts, which round it down to ms. */
export const SERVER_ROUNDING_MS = 1

export function parseClaimReply(reply: OperationReply): ClaimReply {
  const decision = parseClaimDecision(reply)
  return reply.isRepeated === true ? { ...decision, isRepeated: true } : decision
}

function parseClaimDecision(reply: OperationReply): ClaimDecision {
  const [status, second, third, fourth] = reply.fields
  switch (parseInteger(status)) {
    case 1: {
      const fencingToken = parseNatural(second)
      const validUntilMs = reply.sentAtMs + parseNatural(third) - SERVER_ROUNDING_MS
      const allowsHandoff = isTokenFromServerTime(fencingToken, reply.serverNowMs)
      return { status: 'granted', fencingToken, validUntilMs, othersWait: parseInteger(fourth) === 1, allowsHandoff }
    }
    case 0: {
      const nextEndMs = reply.receivedAtMs + parseNatural(third)
      const newTicket = (reply.serverNowMs + SERVER_ROUNDING_MS) * 1_000
      return { status: 'waiting', ticket: parseNatural(second), nextEndMs, waiters: parseNatural(fourth), newTicket }
    }
    case 2:
      return { status: 'busy' }
    case 3:
      return { status: 'conflict', limit: parseNatural(second) }
    case 4:
      return { status: 'withdrawn' }
    case 5:
      throw v2KeyFailure(replyToString(second), third, fourth)
    case 6:
      return { status: 'known', outcome: replyToString(second) }
    case 8:
      // As after a lost reply, the caller decides whether to repeat the claim.
      throw new StoreFailure('unreachable', 'the cached result was removed before it could be transferred')
    default:
      throw unexpectedReplyFailure(reply.fields)
  }
}

/** The failure of a claim because of the key of halocksmith 2. See `lua/includes/v2-before.lua` for the reasons. */
function v2KeyFailure(key: string, reason: unknown, serverError: unknown): StoreFailure {
  switch (replyToString(reason)) {
    case 'denied': {
      const remedy = "Grant the user +getrange +set, or if no process of halocksmith 2 is left, pass protocol: 'queue'"
      const cause = replyToString(serverError).replace(SCRIPT_LOCATION, '')
      return new StoreFailure('refused', `cannot take ${key}, which excludes halocksmith 2 (${cause}). ${remedy}`)
    }
    case 'steal':
      return new StoreFailure('conflict', `${key} holds a halocksmith 2 lock, which cannot be stolen: its holder would not be notified`)
    case 'text':
      return new StoreFailure('conflict', `${key} holds a string that is not a halocksmith 2 lock. Use another prefix or lock name`)
    default: {
      const remedy = "Use protocol: 'setnx' to share locks with that version, or delete the key if no such process is still running"
      const cause = 'a process of that version holds it or crashed while holding it'
      return new StoreFailure('conflict', `${key} holds a halocksmith 2 lock: ${cause}. ${remedy}`)
    }
  }
}

/** Whether a token was derived from the server time. False for a while after the server's clock was set back. */
export function isTokenFromServerTime(fencingToken: number, serverNowMs: number): boolean {
  return fencingToken < (serverNowMs + SERVER_ROUNDING_MS) * 1_000
}

export function parseRenewReply(reply: OperationReply, ttlMs: number): RenewReply {
  const status = parseInteger(reply.fields[0])
  if (status !== 2 && !parseFlag(reply)) return { status: 'lost' }
  const validUntilMs = reply.sentAtMs + ttlMs - SERVER_ROUNDING_MS
  const stored = reply.fields[2] !== undefined && { storedUntilMs: reply.sentAtMs + parseNatural(reply.fields[2]) - SERVER_ROUNDING_MS }
  return {
    status: 'held',
    validUntilMs,
    fencingToken: parseNatural(reply.fields[1]),
    ...stored,
    ...(status === 2 && { tokenRefused: true }),
  }
}

export function parseDowngradeReply({ fields }: OperationReply): DowngradeReply {
  const status = parseInteger(fields[0])
  if (status === 3) return { status: 'conflict', limit: parseNatural(fields[1]) }
  if (status !== 0 && status !== 1) throw unexpectedReplyFailure(fields)
  return { status: status === 1 ? 'held' : 'lost' }
}

export function parseReplaceReply(reply: OperationReply): ReplaceReply {
  if (parseInteger(reply.fields[0]) === 3) return { status: 'conflict' }
  return parseFlag(reply) ? { status: 'held' } : { status: 'lost', ids: reply.fields.slice(1).map(replyToString) }
}

export function parseReleaseReply(reply: OperationReply): ReleaseReply {
  return { status: parseFlag(reply) ? 'released' : 'absent' }
}

export function parseCountReply(reply: OperationReply): number {
  return parseNatural(reply.fields[0])
}

export function parseScanReply(reply: unknown): { cursor: string; keys: string[] } {
  if (!Array.isArray(reply) || !Array.isArray(reply[1])) throw unexpectedReplyFailure(reply)
  // Envoy joins the replies of all its servers, and sends each of them the same cursor.
  if (reply.length > 2) throw new StoreFailure('refused', 'the proxy cannot list the keys of several servers. Query a single lock name')
  return { cursor: replyToString(reply[0]), keys: reply[1].map(replyToString) }
}

/** Shared by all locks without holders or waiters, because a query may find very many of them. */
export const EMPTY_SNAPSHOT: StoreSnapshot = { held: [], pending: [] }

/**
 * Lists holders and waiters from the raw contents of a lock's keys. Skips expired leases and foreign entries.
 *
 * @param waiterLifeMs a waiter that has not polled for longer is skipped too. The script removes it only at the head of the queue
 */
export function parseInspectReply(name: string, reply: OperationReply, waiterLifeMs = Number.POSITIVE_INFINITY): StoreSnapshot {
  if (reply.fields.length === 1 && parseInteger(reply.fields[0]) === 0) return EMPTY_SNAPSHOT
  const nowMs = reply.serverNowMs
  const { state, members, waiters } = splitInspectReply(reply.fields)
  const held = listHolders(name, state, nowMs)
  const pending = listWaiters(name, members, waiters, nowMs, waiterLifeMs)
  return { held: listShares(held, state.get('slots')), pending }
}

function listHolders(name: string, state: ReadonlyMap<string, string>, nowMs: number): HolderRecord[] {
  const storedLimit = parseDigits(state.get('limit') ?? '0')
  const limit = isNatural(storedLimit) ? storedLimit : 0

  const held: HolderRecord[] = []
  for (const [id, record] of state) {
    // The hash also has the lock's own fields, such as `limit`. Only IDs contain a dot.
    if (!id.includes('.')) continue
    const holder = parseHolder(record, state)
    if (holder === undefined) continue

    const { mode, permits, expires, lease, token, info } = holder
    // As in the scripts: even if the server's clock was set back, a lease expires at most its duration from now.
    const expiresInMs = Math.min(expires - nowMs, lease)
    // A token is the time of its grant in µs, unless the server's clock was set back.
    if (expiresInMs > 0) {
      held.push({ ...toClaimRecord(name, id, mode, permits, limit, nowMs - token / 1000, info), fencingToken: token, expiresInMs })
    }
  }
  return held
}

/**
 * @param members the entries of the queue, in order. Each ends with a waiter's ID
 * @param waiters the waiter records (`lua/includes/records.lua`), by ID
 */
function listWaiters(
  name: string,
  members: readonly string[],
  waiters: ReadonlyMap<string, string>,
  nowMs: number,
  waiterLifeMs: number,
): WaiterRecord[] {
  const pending: WaiterRecord[] = []
  for (const member of members) {
    const id = member.slice(member.indexOf(' ') + 1)
    // mode permits limit ttl priority ticket seen since wake info
    const match = /^([xc]) (\d+) (\d+) \d+ (-?\d+) \d+ (\d+) (\d+) \S+ (.*)$/s.exec(waiters.get(id) ?? '')
    if (match === null) continue

    const [, mode, , , , , , info = ''] = match
    const [permits, waiterLimit, priority, seenMs, sinceMs] = match.slice(2, 7).map(parseDigits) as [number, number, number, number, number]
    const isValid = [permits, waiterLimit, Math.abs(priority), sinceMs].every(isNatural)
    const hasStoppedPolling = nowMs - seenMs > waiterLifeMs
    if (!isValid || hasStoppedPolling) continue

    const claim = toClaimRecord(name, id, mode as string, permits, waiterLimit, nowMs - sinceMs, info)
    pending.push({ ...claim, priority, position: pending.length + 1 })
  }
  return pending
}

/** Parses a holder record (`lua/includes/records.lua`). Returns undefined for a tombstone or a foreign entry. */
function parseHolder(record: string, state: ReadonlyMap<string, string>) {
  const isExclusive = record.startsWith('x')
  const match = isExclusive ? undefined : /^c(\d+) (\d+) (\d+) (\d+) (.*)$/s.exec(record)
  if (match === null) return undefined
  const texts = match?.slice(1, 5) ?? ['1', ...['ends', 'span', 'token'].map((field) => replyToString(state.get(field)))]
  const [permits, expires, lease, token] = texts.map(parseDigits) as [number, number, number, number]
  if (![permits, expires, lease, token].every(isNatural)) return undefined
  return { mode: isExclusive ? 'x' : 'c', permits, expires, lease, token, info: match?.[5] ?? record.slice(1) }
}

function toClaimRecord(name: string, id: string, mode: string, permits: number, limit: number, spanMs: number, info: string): ClaimRecord {
  const exclusive = mode === 'x'
  const ageMs = Math.max(0, Math.round(spanMs))
  return { name, id, mode: exclusive ? 'exclusive' : 'counted', permits, limit: exclusive ? 1 : limit, info: removeOnceMarker(info), ageMs }
}

function parseFlag(reply: OperationReply): boolean {
  const value = parseInteger(reply.fields[0])
  if (value !== 0 && value !== 1) throw unexpectedReplyFailure(reply.fields)
  return value === 1
}

/** Parses an integer, which may arrive as a string. @throws StoreFailure if the value is not a safe integer */
export function parseInteger(value: unknown): number {
  const number = typeof value === 'number' ? value : parseDigits(replyToString(value))
  if (!Number.isSafeInteger(number)) throw unexpectedReplyFailure(value)
  return number
}

function parseNatural(value: unknown): number {
  const number = parseInteger(value)
  if (number < 0) throw unexpectedReplyFailure(value)
  return number
}

const isNatural = (number: number): boolean => Number.isSafeInteger(number) && number >= 0

/** Converts part of a reply to a string. `String()` throws for the null-prototype objects that some libraries return for maps. */
export function replyToString(value: unknown): string {
  if (typeof value === 'string') return value
  try {
    return String(value)
  } catch {
    return typeof value
  }
}

/** Parses decimal digits with an optional minus sign. Returns NaN for anything else, including other forms that `Number()` accepts. */
function parseDigits(text: string): number {
  const isNegative = text.charCodeAt(0) === 45
  const first = isNegative ? 1 : 0
  if (text.length === first) return Number.NaN
  let number = 0
  for (let i = first; i < text.length; i++) {
    const digit = text.charCodeAt(i) - 48
    if (digit < 0 || digit > 9) return Number.NaN
    number = number * 10 + digit
  }
  return isNegative ? -number : number
}

/** The failure for a reply that the script never returns. */
export function unexpectedReplyFailure(value: unknown): StoreFailure {
  return new StoreFailure('refused', `unexpected reply from Redis: ${JSON.stringify(replyToString(value).slice(0, 120))}`)
}

/** Splits an inspect reply into its three lists. The first two are preceded by their length. */
function splitInspectReply(fields: readonly unknown[]) {
  const membersAt = 2 + parseNatural(fields[1])
  const waitersAt = membersAt + 1 + parseNatural(fields[membersAt])
  return {
    state: pairsToMap(fields.slice(2, membersAt)),
    members: fields.slice(membersAt + 1, waitersAt).map(replyToString),
    waiters: pairsToMap(fields.slice(waitersAt)),
  }
}

function pairsToMap(flat: readonly unknown[]): Map<string, string> {
  const pairs = new Map<string, string>()
  for (let i = 0; i + 1 < flat.length; i += 2) pairs.set(replyToString(flat[i]), replyToString(flat[i + 1]))
  return pairs
}
