/** Builds and publishes every event about an acquire call (claim) and its lock. The claim's role selects the events. */

import { hasSubscribers, type LockEvents, publish } from '../events.js'
import type { Role } from '../options/roles.js'
import { type AsyncContext, runInContext } from '../util/async/context.js'
import type { ClaimId } from '../util/claim-id.js'
import type { Clock } from '../util/time/clock.js'

interface Subject {
  readonly name: string
  readonly role?: Role | undefined
  readonly owner?: string | undefined
}

interface Wait {
  readonly claimId: string | ClaimId
  readonly startedAtMs: number
  /** That of the acquire call. */
  readonly context: AsyncContext
}

export type HoldEvent = `halocksmith:${'held' | 'unknown' | 'lost' | 'released' | 'renewed' | 'dropped'}`
export type HoldEventFields<K extends HoldEvent> = Omit<LockEvents[K], 'name' | 'id' | 'fencingToken'>
export type UngrantedReason = LockEvents['halocksmith:ungranted']['reason']

export function publishWaiting(subject: Subject, wait: Wait): void {
  if (!hasSubscribers('halocksmith:waiting') || subject.role?.events === 'none') return
  runInContext(wait.context, () => publish('halocksmith:waiting', identify(subject, wait)))
}

export function publishUngranted(subject: Subject, wait: Wait, clock: Pick<Clock, 'now'>, reason: UngrantedReason, error?: unknown): void {
  if (!hasSubscribers('halocksmith:ungranted') || subject.role?.events === 'none') return
  const message = { ...identify(subject, wait), reason, waitedMs: clock.now() - wait.startedAtMs, error }
  runInContext(wait.context, () => publish('halocksmith:ungranted', message))
}

/** Must be called in the async context of the acquire call. */
export function publishGranted(subject: Subject, wait: Wait, clock: Pick<Clock, 'now'>, fencingToken: number): void {
  const { name, role, owner } = subject
  if (hasSubscribers('halocksmith:granted') && role?.events !== 'none') {
    const showsOwner = owner !== undefined && role?.events === undefined
    const fields = { ...identify(subject, wait), ...(showsOwner && { owner }) }
    publish('halocksmith:granted', { ...fields, fencingToken, waitedMs: clock.now() - wait.startedAtMs })
  }
  if (role?.events === 'wait') publish('halocksmith:released', { name, id: String(wait.claimId), fencingToken, released: true })
}

export function publishHoldEvent<K extends HoldEvent>(
  { name, role, claimId }: Subject & Pick<Wait, 'claimId'>,
  fencingToken: number,
  context: AsyncContext,
  event: K,
  fields: HoldEventFields<K>,
): void {
  if (!hasSubscribers(event) || role?.events !== undefined) return
  const message = { name, id: String(claimId), fencingToken, ...fields } as LockEvents[K]
  runInContext(context, () => publish(event, message))
}

function identify({ name, role }: Subject, { claimId }: Wait): LockEvents['halocksmith:waiting'] {
  return { name, id: String(claimId), ...(role?.rateLimiter !== undefined && { rateLimiter: role.rateLimiter }) }
}
