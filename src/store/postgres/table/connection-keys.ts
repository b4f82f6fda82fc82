/**
 * Detects waiters whose connections have closed. Each direct connection holds an advisory lock with a random key, which its waiters store
 * in the queue. If another connection can take that lock, the waiter is disconnected.
 */

import { randomInt } from 'node:crypto'
import { systemClock } from '../../../util/time/clock.js'
import type { Connections } from '../../engine/rules/lock-state.js'
import { StoreFailure } from '../../store.js'

/** A key is a negative number of 15 digits at the end of a waiter's entry. A match in metadata only causes a needless check. */
const KEY_PATTERN = '-[0-9]{15}]'
/** How many characters at the start of a queue are searched for keys: about 80 waiters. */
const SEARCH_LENGTH = 16_000
/** What ended this process's connection, such as a restart, may have ended all. The waiters have this long to reconnect and keep their turn. */
const RECONNECT_GRACE_MS = 5_000
/** SQLSTATEs for a missing privilege, a missing function, an unsupported feature, and a full lock table. */
const REFUSAL_CODES = new Set(['42501', '42883', '0A000', '53200'])

/** A JSON object that tells for each key in the column `queue` whether its connection is open. Shared locks keep checks from conflicting. */
export const CHECK_KEYS_SQL = `(SELECT json_object_agg(key, NOT pg_try_advisory_xact_lock_shared(key::bigint))::text
  FROM regexp_matches(left(queue, ${SEARCH_LENGTH}), '${KEY_PATTERN}', 'g') AS m, rtrim(m[1], ']') AS key)`

/** Returns an expression that locks a new key, and evaluates to it or to NULL. It fails unless the role may also check keys. */
export function buildLockKeySql(): string {
  const key = -randomInt(1e14, 3e14)
  return `CASE WHEN pg_try_advisory_lock(${key}) AND pg_try_advisory_xact_lock_shared(${key}) THEN '${key}' END`
}

export class ConnectionKeys {
  private ownKey: number | undefined
  private graceEndMs: number | undefined

  /** Whether this connection has a key, and checks those of others. */
  get isEnabled(): boolean {
    return this.ownKey !== undefined
  }

  onConnected(key: number | undefined): void {
    this.ownKey = key
    this.graceEndMs = this.graceEndMs === undefined ? Number.NEGATIVE_INFINITY : systemClock.now() + RECONNECT_GRACE_MS
  }

  /** Stops using keys on this connection if they may be why a statement failed. Returns whether it did. */
  disableIfRefused(error: unknown): boolean {
    if (!this.isEnabled || !(error instanceof StoreFailure) || !REFUSAL_CODES.has(error.replyCode)) return false
    this.ownKey = undefined
    return true
  }

  /**
   * @param checked the value of {@link CHECK_KEYS_SQL}, if the row has just been read
   * @param onOtherKey called when the state of another connection is requested, which only a read provides
   */
  toConnections(checked: string | null | undefined, onOtherKey: () => void): Connections | undefined {
    const { ownKey, graceEndMs = 0 } = this
    if (ownKey === undefined) return undefined
    const states: Record<number, boolean> | undefined = checked ? JSON.parse(checked) : undefined
    const isOpen = (key: number) => {
      if (key !== ownKey) onOtherKey()
      // A session can always take its own lock, so the check reports it as closed.
      if (key === ownKey || states?.[key]) return true
      return systemClock.now() < graceEndMs ? undefined : states?.[key]
    }
    return { ownKey, isOpen }
  }
}
