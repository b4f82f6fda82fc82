/** Notifications that a document store sends to a session, and their JSON form. Processes of other versions read and write that form too. */

import type { Grant } from '../../store.js'

export type SessionNotification =
  | { readonly type: 'granted'; readonly id: string; readonly grant: Grant }
  | { readonly type: 'changed' | 'others wait'; readonly id: string }
  /** The first waiter must poll after this time. See `lease-end.ts`. */
  | { readonly type: 'lease end'; readonly id: string; readonly inMs: number }
  /** The waiter must monitor the processes of these sessions: the holders, or the waiter ahead of it. See `blockers.ts`. */
  | { readonly type: 'holders'; readonly id: string; readonly sessions: readonly string[] }

/** The transmitted form. Its field names and values must not change. */
type StoredNotification =
  | { readonly is: 'granted'; readonly id: string; readonly grant: StoredGrant }
  | { readonly is: 'changed' | 'others wait'; readonly id: string }
  | { readonly is: 'lease end'; readonly id: string; readonly inMs: number }
  | { readonly is: 'holders'; readonly id: string; readonly sessions: readonly string[] }

interface StoredGrant {
  readonly fencingToken: number
  readonly validUntilMs: number
  readonly othersWait: boolean | undefined
  readonly canHandOn: boolean | undefined
}

export function encodeNotification(notification: SessionNotification): string {
  return JSON.stringify(toStoredNotification(notification))
}

/**
 * Returns undefined for an unknown type of notification, which a later version may send, and for a malformed one, which any program with
 * access to the channel may send. Ignoring it is safe, because waiters also poll.
 */
export function decodeNotification(payload: string): SessionNotification | undefined {
  const { is: type, id, grant: storedGrant, sessions, inMs } = parseFields(payload)
  if (!isString(id)) return undefined

  switch (type) {
    case 'granted': {
      const grant = fromStoredGrant(Object(storedGrant))
      return grant && { type, id, grant }
    }
    case 'changed':
    case 'others wait':
      return { type, id }
    case 'holders':
      return Array.isArray(sessions) && sessions.every(isString) ? { type, id, sessions } : undefined
    case 'lease end':
      return isFiniteNumber(inMs) ? { type, id, inMs } : undefined
    default:
      return undefined
  }
}

function parseFields(payload: string): Record<string, unknown> {
  try {
    return Object(JSON.parse(payload))
  } catch {
    return {}
  }
}

function toStoredNotification(notification: SessionNotification): StoredNotification {
  switch (notification.type) {
    case 'granted':
      return { is: 'granted', id: notification.id, grant: toStoredGrant(notification.grant) }
    case 'holders':
      return { is: 'holders', id: notification.id, sessions: notification.sessions }
    case 'lease end':
      return { is: 'lease end', id: notification.id, inMs: notification.inMs }
    default:
      return { is: notification.type, id: notification.id }
  }
}

function toStoredGrant({ fencingToken, validUntilMs, othersWait, allowsHandoff }: Grant): StoredGrant {
  return { fencingToken, validUntilMs, othersWait, canHandOn: allowsHandoff }
}

function fromStoredGrant(stored: Record<keyof StoredGrant, unknown>): Grant | undefined {
  const { fencingToken, othersWait, canHandOn } = stored
  // JSON turns the end of an unlimited lease into null. The end of a lease may come out early, but never late.
  const validUntilMs = stored.validUntilMs === null ? 0 : stored.validUntilMs
  const isValid = isToken(fencingToken) && isFiniteNumber(validUntilMs) && isFlag(othersWait) && isFlag(canHandOn)
  return isValid ? { fencingToken, validUntilMs, othersWait, allowsHandoff: canHandOn } : undefined
}

const isString = (value: unknown): value is string => typeof value === 'string'
const isFiniteNumber = (value: unknown): value is number => Number.isFinite(value)
const isToken = (value: unknown): value is number => Number.isSafeInteger(value)
const isFlag = (value: unknown): value is boolean | undefined => value === undefined || typeof value === 'boolean'
