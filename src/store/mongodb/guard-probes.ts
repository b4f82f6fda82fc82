/** Finds out whether transactions have locked guard records, without waiting for them. */

import { coalesce } from '../../util/async/coalesce.js'
import type { StoreFailure } from '../store.js'
import type { Commands, Update } from './commands.js'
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

const toWrite = (key: string): Update => ({ q: { _id: key }, u: { $inc: { writes: 1 } }, upsert: true })
/** If the record already has the mark, this writes nothing, and so does not conflict with the next holder's transaction. */
const toRaise = ({ key, mark }: Revocation): Update => ({ q: { _id: key }, u: { $max: { version: mark } }, upsert: true })

export class GuardProbes {
  private batch: Batch | undefined
  private singleProbeCount = 0
  private readonly mayBeLocked = coalesce(async (keys: readonly string[]) => {
    const status = await this.probe(keys.map(toWrite))
    return keys.map(() => status === 'locked')
  }, MAX_BATCH_SIZE)

  constructor(private readonly commands: Commands) {}

  async isLocked(key: string): Promise<boolean> {
    if (this.singleProbeCount >= MAX_SINGLE_PROBES && !(await this.mayBeLocked(key))) return false
    this.singleProbeCount += 1
    return (await this.probe([toWrite(key)]).finally(() => this.singleProbeCount--)) === 'locked'
  }

  /** Simultaneous calls share their commands. Otherwise, many names would occupy the whole pool, and delay renewals. */
  async tryRevoke(revocation: Revocation): Promise<boolean> {
    if (this.batch === undefined || this.batch.revocations.length === MAX_BATCH_SIZE) this.batch = this.startBatch()
    this.batch.revocations.push(revocation)
    return !(await this.batch.refused).includes(revocation)
  }

  private startBatch(): Batch {
    const revocations: Revocation[] = []
    const refused = Promise.resolve().then(() => {
      this.batch = undefined
      return this.revoke(revocations)
    })
    return { revocations, refused }
  }

  /**
   * The probe decides, and guarded transactions expose older snapshots by their own writes. The stored mark only keeps the late probe of
   * another process from conflicting with the next holder's transaction.
   *
   * @returns the revocations whose records are locked
   */
  private async revoke(revocations: readonly Revocation[]): Promise<readonly Revocation[]> {
    const status = await this.probe(revocations.map(toRaise))
    if (status === 'unchanged') return []
    if (status === 'free') return this.writeMarks(revocations).then(() => [])
    if (revocations.length === 1) return revocations
    // A conflict does not name its record.
    const middle = Math.ceil(revocations.length / 2)
    return (await Promise.all([this.revoke(revocations.slice(0, middle)), this.revoke(revocations.slice(middle))])).flat()
  }

  private async writeMarks(revocations: readonly Revocation[]): Promise<void> {
    // Not an upsert, which ignores `maxTimeMS` while it waits for a transaction's insert.
    const updates = revocations.map(({ key, mark, expiresAtMs }) => ({
      q: { _id: key, version: { $not: { $gte: mark } } },
      u: { $set: { version: mark, expiresAt: expiresAtMs } },
    }))
    try {
      await this.commands.update(updates, { maxTimeMS: MARK_WAIT_MS, writeConcern: { w: 1 } })
    } catch (error) {
      if ((error as StoreFailure).replyCode !== `${TIME_LIMIT_EXCEEDED}`) throw error
    }
  }

  /**
   * Tries to write guard records in a transaction, where a conflict fails at once.
   *
   * @returns `unchanged` if no statement had anything to write
   */
  private async probe(updates: readonly Update[]): Promise<'locked' | 'free' | 'unchanged'> {
    try {
      const { n, nModified, upserted } = await this.commands.updateAndAbort(updates, PROBE_TRANSACTION)
      const isUnchanged = n === updates.length && nModified === 0 && upserted === undefined
      return isUnchanged ? 'unchanged' : 'free'
    } catch (error) {
      if ((error as StoreFailure).replyCode === `${WRITE_CONFLICT}`) return 'locked'
      throw error
    }
  }
}
