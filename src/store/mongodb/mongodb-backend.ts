/** Keeps records in a collection. Every command states its own concerns, so that a grant survives a crash and a failover. */

import type { DocumentStoreTimings } from '../documents/document-store.js'
import type { BuiltInBackend, GuardBackend, RecordReservation, RecordWrite, StoredRecord } from '../records/backend.js'
import { openRecordStore } from '../records/record-engine.js'
import { type LockStore, StoreFailure } from '../store.js'
import type { CommandRunner, Reply } from './client.js'
import { DUPLICATE_KEY, TIME_LIMIT_EXCEEDED, translateMongodbError, WRITE_CONFLICT } from './failures.js'
import type { MongodbSettings } from './options.js'

/** The timeout is shorter than the store's, so that its error has the cause. */
const WRITE_CONCERN = { w: 'majority', j: true, wtimeout: 3_000 }
const OPTIONS = { readPreference: 'primary', promoteValues: true, promoteLongs: true, useBigInt64: false, raw: false }
const PROBE_TRANSACTION = { readPreference: 'primary', readConcern: { level: 'local' }, writeConcern: { w: 1 } }
/** How long the write of a mark waits for a transaction that has locked the guard record since the probe. */
const MARK_WAIT_MS = 200
/** A reply is cut off at 16 MB. One with fewer characters than this had room for another record. */
const FULL_REPLY_LENGTH = 1_000_000

interface LockDocument {
  readonly _id: string
  readonly version: number
  readonly value: string
  readonly reservedUntil?: number
}

export function openMongodbStore(settings: MongodbSettings, timings?: DocumentStoreTimings): LockStore {
  return openRecordStore(new MongodbBackend(settings), settings.prefix, timings)
}

export class MongodbBackend implements BuiltInBackend, GuardBackend {
  readonly dialect = 'mongodb'
  readonly guard = this
  readonly label: string
  private readonly runner: CommandRunner
  private readonly collection: string
  private hasTransactions = false
  private hasRequestedIndex = false

  constructor({ createRunner, address, collection }: MongodbSettings) {
    this.runner = createRunner()
    this.label = address === '' ? 'MongoDB' : `MongoDB at ${address}`
    this.collection = collection
  }

  get table(): string {
    return `${this.runner.databaseName}.${this.collection}`
  }

  load(): Promise<void> | undefined {
    return this.runner.load?.()
  }

  async read(keys: readonly string[], withTime: boolean): Promise<{ records: StoredRecord[]; nowMs: number | undefined }> {
    const [records, hello] = await Promise.all([this.find({ _id: { $in: keys } }, keys.length), withTime && this.command({ hello: 1 })])
    if (hello) this.hasTransactions = hello.setName !== undefined || hello.msg === 'isdbgrid'
    return { records, nowMs: hello ? Number(hello.localTime) : undefined }
  }

  async write(records: readonly RecordWrite[]): Promise<number> {
    if (!this.hasRequestedIndex) await this.createIndex()
    // No record has version 0, so such an upsert inserts, or fails with a duplicate key.
    const updates = records.map(({ key, expectedVersion, version, value, heldUntilMs, expiresAtMs }) => ({
      q: { _id: key, version: expectedVersion },
      u: { version, value, heldUntil: heldUntilMs, expiresAt: expiresAtMs },
      upsert: expectedVersion === 0,
    }))
    return this.update(updates)
  }

  async reserve(key: string, { version, owner, untilMs, rankMs, yieldsBeforeMs, nowMs, horizonMs }: RecordReservation): Promise<boolean> {
    const isRefused = { reservedBy: { $ne: owner }, reservedUntil: { $gte: nowMs, $lte: horizonMs }, yieldsBefore: { $lte: rankMs } }
    const $set = { version, reservedBy: owner, reservedUntil: untilMs, yieldsBefore: yieldsBeforeMs }
    return (await this.update([{ q: { _id: key, $nor: [isRefused] }, u: { $set } }])) > 0
  }

  scan(fromKey: string, nowMs: number, limit: number): Promise<StoredRecord[]> {
    return this.find({ _id: { $gte: fromKey }, heldUntil: { $gt: nowMs } }, limit)
  }

  async prune(nowMs: number, limit: number): Promise<number> {
    const { collection } = this
    // The second condition spares the documents of other applications.
    const filter = { expiresAt: { $lt: nowMs }, heldUntil: { $lt: nowMs } }
    const { cursor } = await this.command({ find: collection, filter, projection: { _id: 1 }, limit, batchSize: limit, singleBatch: true })
    const keys = (cursor.firstBatch as LockDocument[]).map(({ _id }) => _id)
    if (keys.length === 0) return 0
    return (await this.command({ delete: collection, deletes: [{ q: { ...filter, _id: { $in: keys } }, limit: 0 }] })).n
  }

  /** The transaction creates the record itself. */
  async prepare(): Promise<boolean> {
    if (this.hasTransactions) return false
    throw new StoreFailure('refused', `${this.label} is a standalone server, which has no transactions. Use a replica set`)
  }

  async isLocked(key: string): Promise<boolean> {
    return (await this.probeGuard({ _id: key })) === 'locked'
  }

  /**
   * The probe decides, and guarded transactions expose older snapshots by their own writes. The stored mark only keeps the late probe of
   * another process from conflicting with the next holder's transaction.
   */
  async tryRevoke(key: string, mark: number, expiresAtMs: number): Promise<boolean> {
    const q = { _id: key, version: { $not: { $gte: mark } } }
    const status = await this.probeGuard(q)
    if (status !== 'free') return status === 'skipped'
    // Not an upsert, which ignores `maxTimeMS` while it waits for a transaction's insert.
    const updates = [{ q, u: { $set: { version: mark, expiresAt: expiresAtMs } } }]
    await this.command({ update: this.collection, updates, maxTimeMS: MARK_WAIT_MS, writeConcern: { w: 1 } }).catch(
      (error: StoreFailure) => {
        if (error.replyCode !== `${TIME_LIMIT_EXCEEDED}`) throw error
      },
    )
    return true
  }

  disconnect(): void {
    this.runner.disconnect()
  }

  async close(): Promise<void> {
    await this.runner.close?.()
  }

  /** @throws StoreFailure */
  async command(command: object, transaction?: object): Promise<Reply> {
    try {
      const reply = await this.runner.run({ command, options: OPTIONS, transaction })
      const error = reply.writeConcernError ?? reply.writeErrors?.find(({ code }: Reply) => code !== DUPLICATE_KEY)
      if (error !== undefined) throw translateMongodbError(error, this.label, reply.n > 0)
      return reply
    } catch (error) {
      throw translateMongodbError(error, this.label)
    }
  }

  /** Precedes the first lock, because building an index waits for guarded transactions, and blocks the collection meanwhile. */
  private async createIndex(): Promise<void> {
    this.hasRequestedIndex = true
    const indexes = [{ key: { expiresAt: 1 }, name: 'expiry' }]
    // Pruning also works without the index, only more slowly.
    await this.command({ createIndexes: this.collection, indexes, writeConcern: { w: 1 } }).catch((error: StoreFailure) => {
      if (error.replyCode === '') throw error
    })
  }

  /**
   * Tries to write a guard record in a transaction, where a conflict fails at once. A transaction outlives its connection, so it must not
   * depend on a second command: the last statement always fails with a duplicate key, which makes the server abort it.
   *
   * @returns `skipped` if the record exists and does not match `q`, or the server has no transactions
   */
  private async probeGuard(q: { readonly _id: string }): Promise<'locked' | 'free' | 'skipped'> {
    if (!this.hasTransactions) return 'skipped'
    const write = { q, u: { $inc: { writes: 1 } }, upsert: true }
    const abort = { ...write, q: { _id: q._id, writes: { $exists: false } } }
    return this.command({ update: this.collection, updates: [write, abort] }, PROBE_TRANSACTION).then(
      ({ writeErrors }) => (writeErrors[0].index === 0 ? 'skipped' : 'free'),
      (error: StoreFailure) => (error.replyCode === `${WRITE_CONFLICT}` ? 'locked' : Promise.reject(error)),
    )
  }

  /** A command that matches nothing also waits for a majority. After a repeated write, the next read therefore shows the first attempt. */
  private async update(updates: readonly object[]): Promise<number> {
    return (await this.command({ update: this.collection, updates, ordered: false, writeConcern: WRITE_CONCERN })).n
  }

  private async find(filter: { _id: object; heldUntil?: object }, limit: number): Promise<StoredRecord[]> {
    const batch = { sort: { _id: 1 }, limit, batchSize: limit, singleBatch: true }
    const { cursor } = await this.command({ find: this.collection, filter, ...batch, readConcern: { level: 'majority' } })
    const records = (cursor.firstBatch as LockDocument[]).map(({ _id, version, value, reservedUntil = 0 }) => {
      return { key: _id, version, value: `${value}`, reservedUntilMs: reservedUntil }
    })
    if (records.length === limit || records.reduce((sum, { value }) => sum + value.length, 0) < FULL_REPLY_LENGTH) return records
    return [...records, ...(await this.find({ ...filter, _id: { ...filter._id, $gt: records.at(-1)?.key } }, limit - records.length))]
  }
}
