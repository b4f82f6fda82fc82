/** The part of `guard()` that runs in the application's MongoDB transaction. */

import { randomUUID } from 'node:crypto'
import { type HeldLock, LockOptionError } from '../api.js'
import { readOption } from '../checks.js'
import type { GuardRow } from '../store/index.js'
import { wallMs } from '../util/time/native-timers.js'
import { createCheckError } from './guard-errors.js'

interface Collection {
  findOneAndUpdate(...args: object[]): Promise<{ readonly value?: { readonly callId?: unknown } | null } | null>
}

interface Session {
  readonly client: { db(name: string): { collection(name: string): Collection } }
  inTransaction(): boolean
}

const DAY_MS = 86_400_000
const FOREIGN_REPLY_TEXT =
  'the mongodb driver returned the reply to another command. Create a new MongoClient, and install mongodb 6.22, or 7.8 or later'
/** With these, each version of the driver returns the new document as `value`, whatever the client's settings are. */
const RESULT_OPTIONS = { returnDocument: 'after', includeResultMetadata: true, raw: false }

export function adaptSession(value: object, lock: HeldLock) {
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
      const records = session.client.db(database).collection(collection.join('.'))
      const callId = randomUUID()
      const update = { $inc: { writes: 1 }, $set: { heldUntil: 0, expiresAt: wallMs() + DAY_MS, callId } }
      const result = await records.findOneAndUpdate({ _id: key }, update, { session, upsert: true, ...RESULT_OPTIONS })

      // After the reply to another command, the write may have failed or may be still to come. The store's probe would not notice that
      // while another transaction has locked the record.
      if (result?.value?.callId !== callId) throw createCheckError(lock, FOREIGN_REPLY_TEXT)
      return true
    },
  }
}
