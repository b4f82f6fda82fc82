/** The part of `guard()` that runs in the application's MongoDB transaction. */

import { LockOptionError } from '../api.js'
import { readOption } from '../checks.js'
import type { GuardRow } from '../store/index.js'
import { wallMs } from '../util/time/native-timers.js'

interface Session {
  readonly client: { db(name: string): { collection(name: string): { updateOne(...args: object[]): Promise<unknown> } } }
  inTransaction(): boolean
}

const DAY_MS = 86_400_000

export function adaptSession(value: object) {
  const session = value as Session
  const reason = 'must be a session of mongodb or Mongoose with an open transaction, on the deployment that stores the lock'
  const createNotInTransactionError = () => new LockOptionError('transaction', value, reason)
  if (!readOption('transaction', value, () => session?.inTransaction?.())) throw createNotInTransactionError()
  if (session.client === undefined) throw new LockOptionError('transaction', value, 'must be a session of mongodb 5 or later')
  return {
    createNotInTransactionError,
    // A stale snapshot causes a write conflict, which `withTransaction()` retries.
    async lock({ table, key }: Required<GuardRow>): Promise<boolean> {
      const [database = '', ...collection] = table.split('.')
      const update = { $inc: { writes: 1 }, $set: { heldUntil: 0, expiresAt: wallMs() + DAY_MS } }
      await session.client.db(database).collection(collection.join('.')).updateOne({ _id: key }, update, { session, upsert: true })
      return true
    },
  }
}
