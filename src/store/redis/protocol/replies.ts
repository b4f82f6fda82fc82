/** Reads the replies of the scripts. Client libraries differ: a number may arrive as a text, for example. */

import type {
  ClaimDecision,
  ClaimRecord,
  ClaimReply,
  DowngradeReply,
  HolderRecord,
  ReleaseReply,
  RenewReply,
  StoreSnapshot,
  WaiterRecord,
} from '../../store.js'
import { StoreFailure } from '../../store.js'
import { ClientError } from '../clients/client.js'
import { batch } from '../scripts.generated.js'
import { removeOnceMarker } from './once-marker.js'

/** The reply to one operation, and the times that are needed to convert the server's times to this process's clock. */
export interface OperationReply {
  /** The words of a line, or the array that the script returned. */
  readonly fields: readonly unknown[]
  /** When the request was sent, or a little before, by this process's clock. */
  readonly sentAtMs: number
  /** When the reply arrived, by this process's clock. */
  readonly receivedAtMs: number
  /** The server's time when it handled the request, in ms since 1970. */
  readonly serverNowMs: number
  /** How many replicas have confirmed it. Undefined: they were not asked. */
  readonly ackedReplicas?: number | undefined
  /** The request was sent twice, and only the second was answered. */
  readonly isRepeated?: boolean | undefined
}

/** Codes of error replies that may pass, so that it makes sense to ask again. */
const PASSING = new Set([
  'LOADING',
  'BUSY',
  'MASTERDOWN',
  'READONLY',
  'NOREPLICAS',
  'CLUSTERDOWN',
  'TRYAGAIN',
  'MOVED',
  'ASK',
  'MISCONF',
  // The server has no memory left. MISCONF: it can't write to its disk.
  'OOM',
  'NOVOTE',
  // The server became a replica during a WAIT.
  'UNBLOCKED',
])

/** Texts of error replies that may pass too. The second one comes while a slot moves, if a script looks for a key that it has just emptied. */
const PASSING_TEXT =
  /max number of clients (?:\+ cluster connections )?reached|attempted to access a non local key|while the cluster is down/

/**
 * Redis 6, KeyDB and Dragonfly put the place in the script before an error: `@user_script: 81: -READONLY You can't write …`. If the script
 * did not catch it: `ERR Error running script (call to f_…): @user_script:81: @user_script: 81: -READONLY …`.
 */
const PLACE = /^.*?(?:@?user_script: ?\d+: )+-?/s

/** How a replica refuses WAIT. The write before it was refused with READONLY. */
const WAIT_ON_REPLICA = /^ERR (?=WAIT cannot be used with replica)/

/** How our script reports a key that has the right type, but somebody else's data. */
const FOREIGN = /^FOREIGN (\w+) (.*)$/s

/**
 * Turns a server's error into a failure of the store.
 *
 * @param code its first word
 * @param text all of it
 * @param key the key that the request was about
 */
export function classifyServerError(code: string, text: string, key?: string): StoreFailure {
  if (PLACE.test(text)) {
    const words = text.replace(PLACE, '')
    const first = /^[A-Z]{2,}(?= )/.exec(words)?.[0]
    return classifyServerError(first ?? 'ERR', first === undefined ? `ERR ${words}` : words, key)
  }
  if (WAIT_ON_REPLICA.test(text)) return classifyServerError('READONLY', text.replace(WAIT_ON_REPLICA, 'READONLY '), key)
  const [, type, place] = FOREIGN.exec(text) ?? []
  if (type !== undefined) return new StoreFailure('conflict', `${place} holds a ${type} that is not ours`)
  if (code === 'WRONGTYPE') return new StoreFailure('conflict', `${key ?? 'a key'} or a key beside it holds data of another type: ${text}`)
  if (PASSING.has(code) || PASSING_TEXT.test(text)) return new StoreFailure('unreachable', text, undefined, code)
  return new StoreFailure('refused', text + missingRight(text, key), undefined, code)
}

/** Turns any error of a client into a failure of the store. */
export function toStoreFailure(error: unknown, key?: string): StoreFailure {
  if (error instanceof StoreFailure) return error
  const { code, replyCode, message } = error instanceof ClientError ? error : new ClientError('CONNECTION', String(error))
  if (code === 'REPLY') return classifyServerError(replyCode, message, key)
  return new StoreFailure(code === 'CLOSED' ? 'refused' : 'unreachable', message, error)
}

/** What a command is needed for, if the server does not have it. Other missing commands do no harm. */
const NEEDED_FOR: Readonly<Record<string, string>> = {
  EVAL: 'every lock',
  SCAN: 'query() without a name',
  WAIT: 'minReplicas',
}

/** Says which right or command is missing: Redis 7.0 names neither the keys nor, in a script, the command. Empty: nothing can be said. */
function missingRight(text: string, key: string | undefined): string {
  const use = NEEDED_FOR[/^ERR .*command\W+(\w+)/i.exec(text)?.[1]?.toUpperCase() ?? '']
  if (use !== undefined) return `; ${use} needs it`
  const isKey = /^NOPERM .*\bkeys?\b|^ERR The user executing the script can't access at least one of the keys/.test(text)
  if (isKey && key !== undefined) return `; grant the user ~${key.slice(0, key.lastIndexOf('{'))}*`
  const isRight = /^ERR The user executing the script (?:can't run this command|is lacking)/.test(text)
  if (!isRight && !/^ERR Unknown (?:Redis )?command called from/.test(text)) return ''
  const commands = Array.from(batch.matchAll(/redis\.call\('(\w+)'/g), ([, command]) => (isRight ? `+${command?.toLowerCase()}` : command))
  return `; ${isRight ? 'grant the user' : 'locks need'} ${[...new Set(commands)].sort().join(' ')}`
}

/** What the script returns for one operation: a line, or an array. */
export type RawReply = string | readonly unknown[]

/** Splits what the script returned into the server's time and the replies. Undefined: this is not from our script. */
export function parseBatchReply(returned: unknown, operations: number): { serverNowMs: number; replies: readonly unknown[] } | undefined {
  const replies: unknown = typeof returned === 'string' ? fastSplit(returned, '\n') : returned
  if (!Array.isArray(replies) || replies.length !== operations + 1) return undefined
  // Cut off the microseconds' last three digits first: if the server's date is wrong by centuries, they are too many for a number.
  const serverNowMs = asNumber(replyToString(replies[0]).slice(0, -3))
  return isNatural(serverNowMs) ? { serverNowMs, replies } : undefined
}

/** Does the same as `text.split(separator)`, but takes half the time if there are few parts. */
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

/** The failure of a single operation in a call. Undefined: it has succeeded. */
export function getReplyFailure(reply: RawReply, key: string): StoreFailure | undefined {
  if (typeof reply === 'string') return undefined
  if (!Array.isArray(reply)) return unexpectedReplyFailure(reply)
  if (reply[0] !== -1 && replyToString(reply[0]) !== '-1') return undefined
  const text = replyToString(reply[1])
  return classifyServerError(/^-?([A-Z]+)\b/.exec(text)?.[1] ?? 'ERR', text, key)
}

/** Scripts that count in ms round the server's time down by up to this. */
export const SERVER_ROUNDING_MS = 1

export function parseClaimReply(answer: OperationReply): ClaimReply {
  const outcome = claimOutcome(answer)
  return answer.isRepeated === true ? { ...outcome, isRepeated: true } : outcome
}

function claimOutcome(answer: OperationReply): ClaimDecision {
  const [outcome, second, third, fourth] = answer.fields
  switch (parseInteger(outcome)) {
    case 1: {
      const fencingToken = natural(second)
      const validUntilMs = answer.sentAtMs + natural(third) - SERVER_ROUNDING_MS
      const canHandOn = isTokenFromServerTime(fencingToken, answer.serverNowMs)
      return { status: 'granted', fencingToken, validUntilMs, othersWait: parseInteger(fourth) === 1, allowsHandoff: canHandOn }
    }
    case 0: {
      const nextEndMs = answer.receivedAtMs + natural(third)
      const newTicket = (answer.serverNowMs + SERVER_ROUNDING_MS) * 1_000
      return { status: 'waiting', ticket: natural(second), nextEndMs, waiters: natural(fourth), newTicket }
    }
    case 2:
      return { status: 'busy' }
    case 3:
      return { status: 'conflict', limit: natural(second) }
    case 4:
      return { status: 'withdrawn' }
    case 5:
      throw oldLock(replyToString(second), third)
    case 6:
      return { status: 'known', outcome: replyToString(second) }
    default:
      throw unexpectedReplyFailure(answer.fields)
  }
}

/** The failure if something is where halocksmith 2 keeps its lock. @param reason why it can't be such a lock. Default: it is one */
function oldLock(key: string, reason: unknown): StoreFailure {
  const text = {
    text: 'holds a string that is not a halocksmith 2 lock, which would be a number',
    type: 'holds data of another type, and halocksmith 2 locks are strings',
  }[replyToString(reason)]
  const found =
    "holds a string, as halocksmith 2 writes for a lock: one of its processes holds it, or died with it. protocol: 'setnx' shares locks " +
    'with that version; when none of it runs any more, delete the key'
  return new StoreFailure('conflict', `${key} ${text ?? found}`)
}

/** Whether a token was made from the server's time. False for a while if the server's clock was set back. */
export function isTokenFromServerTime(fencingToken: number, serverNowMs: number): boolean {
  return fencingToken < (serverNowMs + SERVER_ROUNDING_MS) * 1_000
}

export function parseRenewReply(answer: OperationReply, ttlMs: number): RenewReply {
  const outcome = parseInteger(answer.fields[0])
  if (outcome !== 2 && !yes(answer)) return { status: 'lost' }
  return { status: 'held', validUntilMs: answer.sentAtMs + ttlMs - SERVER_ROUNDING_MS, ...(outcome === 2 && { tokenRefused: true }) }
}

export function parseDowngradeReply({ fields }: OperationReply): DowngradeReply {
  const outcome = parseInteger(fields[0])
  if (outcome === 3) return { status: 'conflict', limit: natural(fields[1]) }
  if (outcome !== 0 && outcome !== 1) throw unexpectedReplyFailure(fields)
  return { status: outcome === 1 ? 'held' : 'lost' }
}

export function parseReleaseReply(answer: OperationReply): ReleaseReply {
  return { status: yes(answer) ? 'released' : 'absent' }
}

export function parseCountReply(answer: OperationReply): number {
  return natural(answer.fields[0])
}

/** Reads a reply to SCAN: the next cursor, and the keys. */
export function parseScanReply(reply: unknown): { cursor: string; keys: string[] } {
  if (!Array.isArray(reply) || !Array.isArray(reply[1])) throw unexpectedReplyFailure(reply)
  return { cursor: replyToString(reply[0]), keys: reply[1].map(replyToString) }
}

/** One object for all names that nobody holds or waits for, because there may be very many. */
export const EMPTY_SNAPSHOT: StoreSnapshot = { held: [], pending: [] }

/** Lists holders and waiters from the raw content of a name's keys. Leaves out leases that have ended, and entries that are not ours. */
export function parseInspectReply(name: string, answer: OperationReply): StoreSnapshot {
  if (answer.fields.length === 1 && parseInteger(answer.fields[0]) === 0) return EMPTY_SNAPSHOT
  const nowMs = answer.serverNowMs
  const { state, members, waiters } = sections(answer.fields)
  const stated = asNumber(state.get('limit') ?? '0')
  const limit = isNatural(stated) ? stated : 0
  const held: HolderRecord[] = []
  for (const [id, record] of state) {
    if (!id.includes('.')) continue
    const holder = parseHolder(record, state)
    if (holder === undefined) continue
    const { mode, permits, expires, lease, token, info } = holder
    // As in the scripts: if the server's clock was set back, a lease still ends after its length from now.
    const expiresInMs = Math.min(expires - nowMs, lease)
    // A token is the time of its grant in µs, unless the server's clock was set back.
    if (expiresInMs > 0)
      held.push({ ...claim(name, id, mode, permits, limit, token / 1000, info, nowMs), fencingToken: token, expiresInMs })
  }
  const pending: WaiterRecord[] = []
  for (const member of members) {
    const id = member.slice(member.indexOf(' ') + 1)
    const found = /^([xc]) (\d+) (\d+) \d+ (-?\d+) \d+ \d+ (\d+) \S+ (.*)$/s.exec(waiters.get(id) ?? '')
    if (found === null) continue
    const [, mode, , , , , info = ''] = found
    const [permits, wanted, priority, since] = found.slice(2, 6).map(asNumber) as [number, number, number, number]
    if (![permits, wanted, Math.abs(priority), since].every(isNatural)) continue
    pending.push({ ...claim(name, id, mode as string, permits, wanted, since, info, nowMs), priority, position: pending.length + 1 })
  }
  return { held, pending }
}

/** Reads a holder that `lua/includes/records.lua` has written. Undefined: the mark of a withdrawn id, or an entry that is not ours. */
function parseHolder(record: string, state: ReadonlyMap<string, string>) {
  const isExclusive = record.startsWith('x')
  const found = isExclusive ? undefined : /^c(\d+) (\d+) (\d+) (\d+) (.*)$/s.exec(record)
  if (found === null) return undefined
  const texts = found?.slice(1, 5) ?? ['1', ...['ends', 'span', 'token'].map((field) => replyToString(state.get(field)))]
  const [permits, expires, lease, token] = texts.map(asNumber) as [number, number, number, number]
  if (![permits, expires, lease, token].every(isNatural)) return undefined
  return { mode: isExclusive ? 'x' : 'c', permits, expires, lease, token, info: found?.[5] ?? record.slice(1) }
}

function claim(
  name: string,
  id: string,
  mode: string,
  permits: number,
  limit: number,
  sinceMs: number,
  info: string,
  nowMs: number,
): ClaimRecord {
  const exclusive = mode === 'x'
  const ageMs = Math.max(0, Math.round(nowMs - sinceMs))
  return { name, id, mode: exclusive ? 'exclusive' : 'counted', permits, limit: exclusive ? 1 : limit, info: removeOnceMarker(info), ageMs }
}

function yes(answer: OperationReply): boolean {
  const value = parseInteger(answer.fields[0])
  if (value !== 0 && value !== 1) throw unexpectedReplyFailure(answer.fields)
  return value === 1
}

/** Reads a whole number, which may be a text. @throws StoreFailure it is none */
export function parseInteger(value: unknown): number {
  const number = typeof value === 'number' ? value : asNumber(replyToString(value))
  if (!Number.isSafeInteger(number)) throw unexpectedReplyFailure(value)
  return number
}

function natural(value: unknown): number {
  const number = parseInteger(value)
  if (number < 0) throw unexpectedReplyFailure(value)
  return number
}

const isNatural = (number: number): boolean => Number.isSafeInteger(number) && number >= 0

/** The text of a part of a reply. Some have none: libraries may return an object without a prototype for a map, and String() throws then. */
export function replyToString(value: unknown): string {
  if (typeof value === 'string') return value
  try {
    return String(value)
  } catch {
    return typeof value
  }
}

/** Reads a number that is written with digits only. NaN: it is not, although Number() might accept it. */
function asNumber(text: string): number {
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

/** The failure for a reply that our script never gives. */
export function unexpectedReplyFailure(value: unknown): StoreFailure {
  return new StoreFailure('refused', `the server's reply is not one of ours: ${JSON.stringify(replyToString(value).slice(0, 120))}`)
}

/** Splits the reply to an inspection into its three lists. Each is preceded by its length. */
function sections(fields: readonly unknown[]) {
  const membersAt = 2 + natural(fields[1])
  const waitersAt = membersAt + 1 + natural(fields[membersAt])
  return {
    state: table(fields.slice(2, membersAt)),
    members: fields.slice(membersAt + 1, waitersAt).map(replyToString),
    waiters: table(fields.slice(waitersAt)),
  }
}

function table(flat: readonly unknown[]): Map<string, string> {
  const pairs = new Map<string, string>()
  for (let i = 0; i + 1 < flat.length; i += 2) pairs.set(replyToString(flat[i]), replyToString(flat[i + 1]))
  return pairs
}
