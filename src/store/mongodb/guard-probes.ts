/** Finds out whether transactions have locked guard records, without waiting for them. */

import { coalesce } from '../../util/async/coalesce.js'
import type { StoreFailure } from '../store.js'
import type { Reply } from './client.js'
import { TIME_LIMIT_EXCEEDED, WRITE_CONFLICT } from './failures.js'

const PROBE_TRANSACTION = { readPreference: 'primary', readConcern: { level: 'local' }, writeConcern: { w: 1 } }
/** How long the write of a mark waits for a transaction that has locked the guard record since the probe. */
const MARK_WAIT_MS = 200
const MAX_BATCH_SIZE = 128
/** Further concurrent checks first share one probe. That settles them if no record is locked, but costs `guard()` a round trip. */
const MAX_SINGLE_PROBES = 8

interface Revocation {
  readonly key: string
  readonly mark: number
  readonly expiresAtMs: number
}

interface Batch {
  readonly revocations: Revocation[]
  /** Resolves to the revocations whose records are locked. */
  readonly refused: Promise<readonly Revocation[]>
}

const toFilter = ({ key, mark }: Revocation) => ({ _id: key, version: { $not: { $gte: mark } } })

export class GuardProbes {
  private batch: Batch | undefined
  private singleProbeCount = 0
  private readonly mayBeLocked = coalesce(async (keys: readonly string[]) => {
    const status = await this.probe(keys.map((key) => ({ _id: key })))
    return keys.map(() => status !== 'free')
  }, MAX_BATCH_SIZE)

  constructor(
    private readonly collection: string,
    private readonly command: (command: object, transaction?: object) => Promise<Reply>,
  ) {}

  async isLocked(key: string): Promise<boolean> {
    if (this.singleProbeCount >= MAX_SINGLE_PROBES && !(await this.mayBeLocked(key))) return false
    this.singleProbeCount += 1
    return (await this.probe([{ _id: key }]).finally(() => this.singleProbeCount--)) === 'locked'
  }

  /** Simultaneous calls share their commands. Otherwise, many names would occupy the whole pool, and delay renewals. */
  async tryRevoke(revocation: Revocation): Promise<boolean> {
    if (this.batch === undefined || this.batch.revocations.length === MAX_BATCH_SIZE) this.batch = this.startBatch()
    this.batch.revocations.push(revocation)
    return !(await this.batch.refused).includes(revocation)
  }

  private startBatch(): Batch {
    const revocations: Revocation[] = []
    const refused = Promise.resolve().then(async () => {
      this.batch = undefined
      return this.revoke(revocations.length > 1 ? await this.omitRevoked(revocations) : revocations)
    })
    return { revocations, refused }
  }

  /** Each record that already has its mark would end the probe of the others. */
  private async omitRevoked(revocations: readonly Revocation[]): Promise<Revocation[]> {
    const filter = { _id: { $in: revocations.map(({ key }) => key) } }
    const options = { batchSize: MAX_BATCH_SIZE, singleBatch: true, readConcern: PROBE_TRANSACTION.readConcern }
    const { cursor } = await this.command({ find: this.collection, filter, ...options })
    const marks = new Map<string, number | undefined>(cursor.firstBatch.map(({ _id, version }: Reply) => [_id, version]))
    return revocations.filter(({ key, mark }) => (marks.get(key) ?? Number.NEGATIVE_INFINITY) < mark)
  }

  /**
   * The probe decides, and guarded transactions expose older snapshots by their own writes. The stored mark only keeps the late probe of
   * another process from conflicting with the next holder's transaction.
   *
   * @returns the revocations whose records are locked
   */
  private async revoke(revocations: readonly Revocation[]): Promise<readonly Revocation[]> {
    if (revocations.length === 0) return []
    const status = await this.probe(revocations.map(toFilter))
    if (status === 'free') return this.writeMarks(revocations).then(() => [])
    if (revocations.length === 1) return status === 'locked' ? revocations : []
    // A conflict does not name its record.
    const middle = Math.ceil(revocations.length / 2)
    return (await Promise.all([this.revoke(revocations.slice(0, middle)), this.revoke(revocations.slice(middle))])).flat()
  }

  private async writeMarks(revocations: readonly Revocation[]): Promise<void> {
    // Not an upsert, which ignores `maxTimeMS` while it waits for a transaction's insert.
    const updates = revocations.map((each) => ({ q: toFilter(each), u: { $set: { version: each.mark, expiresAt: each.expiresAtMs } } }))
    try {
      await this.command({ update: this.collection, updates, maxTimeMS: MARK_WAIT_MS, writeConcern: { w: 1 } })
    } catch (error) {
      if ((error as StoreFailure).replyCode !== `${TIME_LIMIT_EXCEEDED}`) throw error
    }
  }

  /**
   * Tries to write guard records in a transaction, where a conflict fails at once. A transaction outlives its connection, so it must not
   * depend on a second command: the last statement always fails with a duplicate key, which makes the server abort it.
   *
   * @returns `skipped` if a record exists and does not match its filter
   */
  private probe(filters: readonly { readonly _id: string }[]): Promise<'locked' | 'free' | 'skipped'> {
    const abort = { _id: filters[0]?._id, writes: { $exists: false } }
    const updates = [...filters, abort].map((q) => ({ q, u: { $inc: { writes: 1 } }, upsert: true }))
    return this.command({ update: this.collection, updates }, PROBE_TRANSACTION).then(
      ({ writeErrors }) => (writeErrors[0].index < filters.length ? 'skipped' : 'free'),
      (error: StoreFailure) => (error.replyCode === `${WRITE_CONFLICT}` ? 'locked' : Promise.reject(error)),
    )
  }
}
