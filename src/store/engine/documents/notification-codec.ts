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

/** Returns undefined for an unknown type of notification, which a later version may send. */
export function decodeNotification(payload: string): SessionNotification | undefined {
  const stored = JSON.parse(payload) as StoredNotification
  switch (stored.is) {
    case 'granted':
      return { type: 'granted', id: stored.id, grant: fromStoredGrant(stored.grant) }
    case 'changed':
    case 'others wait':
      return { type: stored.is, id: stored.id }
    case 'holders':
      return { type: 'holders', id: stored.id, sessions: stored.sessions }
    case 'lease end':
      return { type: 'lease end', id: stored.id, inMs: stored.inMs }
    default:
      return undefined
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

function fromStoredGrant({ fencingToken, validUntilMs, othersWait, canHandOn }: StoredGrant): Grant {
  return { fencingToken, validUntilMs, othersWait, allowsHandoff: canHandOn }
}
