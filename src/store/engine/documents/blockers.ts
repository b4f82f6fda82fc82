/**
 * Decides whose exit each waiter must monitor, in a store that detects process exit.
 *
 * The first waiter monitors the holders, and every other waiter monitors the waiter ahead of it. A notification is lost if its sender is
 * killed after the commit. The waiter ahead is, however, the one that holds the lock next, so a waiter already monitors it by then. When a
 * monitored process exits, the waiter resends its request and learns the current state, however many notifications it has missed.
 */

import { getSessionId } from '../../../util/claim-id.js'
import type { HolderEntry, SharedState, WaiterEntry } from '../rules/lock-state.js'
import type { SessionNotification } from './notification-codec.js'

/** Returns the sessions whose exit would end a grant, each once. A retained entry still names its session, but outlasts it. */
export function getHolderSessions(holders: readonly HolderEntry[]): string[] {
  const sessions = new Set<string>()
  for (const { session, isRetained } of holders) if (session !== undefined && !isRetained) sessions.add(session)
  return [...sessions]
}

/** Returns the session of the waiter directly ahead of a claim. Empty if there is none, or if its exit is not detected. */
export function getPredecessorSessions({ queue }: SharedState, id: string): string[] {
  return getMonitoredSessions(queue[queue.findIndex(({ claim }) => claim.id === id) - 1])
}

/** The entries of a lock before an operation. */
export type PreviousEntries = Readonly<Pick<SharedState, 'holders' | 'queue'>>

/** Tells waiters whom to monitor after an operation. A new waiter learns that from its reply instead. */
export function getBlockerNotifications(previous: PreviousEntries, { holders, queue }: SharedState): SessionNotification[] {
  const notifications: SessionNotification[] = []
  if (previous.queue.length === 0) return notifications
  for (let index = 0, expected = 0; index < queue.length; index++) {
    const waiter = queue[index] as WaiterEntry
    // Waiters keep their order, so this search usually ends at the first entry.
    const previousIndex = previous.queue[expected] === waiter ? expected : findWaiterFrom(previous.queue, waiter, expected)
    if (previousIndex === -1) continue
    expected = previousIndex + 1

    const predecessor = getPredecessor(queue, index)
    const hasSamePredecessor = isSameWaiter(predecessor, getPredecessor(previous.queue, previousIndex))
    const isFirst = index === 0
    const hasSameBlockers = hasSamePredecessor && (!isFirst || haveSameSessions(holders, previous.holders))
    if (hasSameBlockers) continue

    const sessions = isFirst ? getHolderSessions(holders) : getMonitoredSessions(predecessor)
    if (sessions.length > 0) notifications.push({ type: 'holders', id: waiter.claim.id, sessions })
  }
  return notifications
}

/** Compares ids, because a poll replaces the waiter's entry. */
function findWaiterFrom(queue: readonly WaiterEntry[], { claim }: WaiterEntry, start: number): number {
  for (let index = start; index < queue.length; index++) if (queue[index]?.claim.id === claim.id) return index
  return -1
}

function getPredecessor(queue: readonly WaiterEntry[], index: number): WaiterEntry | undefined {
  return index === 0 ? undefined : queue[index - 1]
}

function isSameWaiter(a: WaiterEntry | undefined, b: WaiterEntry | undefined): boolean {
  return a === b || a?.claim.id === b?.claim.id
}

function haveSameSessions(a: readonly HolderEntry[], b: readonly HolderEntry[]): boolean {
  return a.length === b.length && a.every(({ session }, index) => session === b[index]?.session)
}

function getMonitoredSessions(waiter: WaiterEntry | undefined): string[] {
  return waiter?.isMonitored ? [getSessionId(waiter.claim.id)] : []
}
