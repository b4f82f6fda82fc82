/** The descriptions that the dashboard and the command line have in common. */

import { redactParameters } from './util/redact.js'

/** The fields of a locksmith's JSON form that identify its store. They contain no credentials. */
interface StoreFields {
  readonly store?: string
  readonly servers?: readonly string[]
  readonly directory?: string
  readonly database?: number | string
  readonly prefix?: string
}

/** Returns a text such as `Redis 10.0.0.5:6379, prefix "lock:"`, or '' if the object, such as a wrapper, does not describe its store. */
export function getStoreLabel(locksmith: object): string {
  const { store = '', servers = [], directory, database, prefix } = (locksmith as { toJSON?(): StoreFields }).toJSON?.() ?? {}
  const location = `${store === 'custom' ? 'Custom store' : store} ${directory ?? servers.join(', ')}`.trim()
  // After a wrong separator, as in `/app;password=…`, a parameter of the URL is part of the database's name.
  return [location, database && `database ${redactParameters(String(database))}`, prefix && `prefix ${JSON.stringify(prefix)}`]
    .filter(Boolean)
    .join(', ')
}

const STORES_WITH_GUARD = ['PostgreSQL', 'MySQL', 'MongoDB']

/** Returns false if the object, such as a wrapper of a locksmith, does not describe its store. */
export function supportsGuard(locksmith: object): boolean {
  const { store = '' } = (locksmith as { toJSON?(): StoreFields }).toJSON?.() ?? {}
  return STORES_WITH_GUARD.includes(store)
}

/**
 * Returns how much of a semaphore is in use, such as `5 of 5 permits`, or `read lock`, or undefined for a mutex. While holders use
 * different limits, the largest one applies.
 */
export function getUsageLabel(held: readonly { mode: string; permits: number; limit: number | null }[]): string | undefined {
  const limit = held.reduce((largest, holder) => (holder.mode === 'shared' ? Math.max(largest, holder.limit ?? 0) : largest), 0)
  const used = held.reduce((sum, { permits }) => sum + permits, 0)
  if (limit === 0) return held[0]?.mode === 'shared' ? 'read lock' : undefined
  return `${used} of ${limit} ${limit === 1 ? 'permit' : 'permits'}`
}

export const TURN_PREFIX = 'idempotent:'

/** Whether a name is that of a turn: the mutex that orders the attempts of one owner to acquire a lock with `idempotent`. */
export const isTurnName = (name: string): boolean => /^idempotent:[\w-]{22}$/.test(name)

/** The owner whose attempts a turn orders, and the lock that they request. */
export interface Turn {
  readonly lock: string
  readonly owner: string
}

/** Returns the turn that a holder or waiter belongs to, or undefined for any other lock. */
export function getTurn(info: { name: string; metadata?: Readonly<Record<string, string>> } | undefined): Turn | undefined {
  const { lock, owner } = info?.metadata ?? {}
  return info !== undefined && isTurnName(info.name) && lock !== undefined && owner !== undefined ? { lock, owner } : undefined
}

type LimiterUsage = Readonly<
  Record<'calls' | 'weight' | 'slots', number> & Record<'maxCalls' | 'maxWeight' | 'concurrency', number | undefined>
>

/** Returns how much of each limit of a rate limiter is in use, such as `20 of 20 calls, 4,000 of 90,000 weight, 1 of 3 slots`. */
export function getLimiterUsageLabel({ calls, maxCalls, weight, maxWeight, slots, concurrency }: LimiterUsage): string {
  const format = (used: number, limit: number | undefined, singular: string, plural: string) =>
    limit === undefined ? [] : [`${formatCount(used)} of ${formatCount(limit)} ${limit === 1 ? singular : plural}`]
  return [
    ...format(calls, maxCalls, 'call', 'calls'),
    ...format(weight, maxWeight, 'weight', 'weight'),
    ...format(slots, concurrency, 'slot', 'slots'),
  ].join(', ')
}

export const formatCount = (count: number): string => count.toLocaleString('en')
