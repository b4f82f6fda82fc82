/** The store's side of `guard()`: creates, probes and revokes the rows that transactions lock, many with each statement. */

import { coalesce } from '../../util/async/coalesce.js'
import { toCommitKey } from '../commit-key.js'
import type { GuardBackend } from '../engine/records/backend.js'
import { GUARDED_RETENTION_MS, RETENTION_MS } from '../engine/records/record-codec.js'
import { StoreFailure } from '../store.js'
import type { MysqlConnection, MysqlRow } from './connection.js'
import { isConflict } from './failures.js'
import { type LockTable, selectByName, toNameCondition } from './lock-table.js'

/**
 * A connection runs one statement at a time, so a statement for each name would delay renewals. With this many of the longest names, a
 * statement still fits in the smallest default of `max_allowed_packet`.
 */
const MAX_BATCH_SIZE = 64

export const GUARD_REQUIREMENT = 'guard() requires MySQL 8.0 or MariaDB 10.3, or later'

interface GuardRequest {
  readonly key: string
  readonly mark: number
  readonly expiresAtMs: number
}

/** The version of each existing row. */
type Probes = ReadonlyMap<string, number | 'locked'>

const toNumbers = (rows: readonly MysqlRow[]) => new Map(rows.map(([name, value]) => [`${name}`, Number(value)]))
const getKeys = (requests: readonly GuardRequest[]) => requests.map(({ key }) => key)

export class GuardRows implements GuardBackend {
  readonly dialect = 'mysql'
  readonly table: string
  /** Only an existing row exposes a stale snapshot, so it must outlast the longest transaction, whose end the store does not see. */
  readonly retentionMs = GUARDED_RETENTION_MS
  readonly isLocked = coalesce(async (keys: readonly string[]) => {
    const probes = await this.probe(keys)
    return keys.map((key) => probes.get(key) === 'locked')
  }, MAX_BATCH_SIZE)
  private readonly queuePreparation = coalesce((requests: readonly GuardRequest[]) => this.prepareAll(requests), MAX_BATCH_SIZE)
  private readonly queueRevocation = coalesce((requests: readonly GuardRequest[]) => this.revokeAll(requests), MAX_BATCH_SIZE)

  constructor(
    private readonly connection: MysqlConnection,
    private readonly rows: LockTable,
  ) {
    this.table = rows.name
  }

  prepare(key: string, expiresAtMs: number): Promise<boolean> {
    const failure = this.rows.findFailure({ key, value: '' }) ?? this.rows.findFailure({ key: toCommitKey(key), value: '' })
    return failure ? Promise.reject(failure) : this.queuePreparation({ key, mark: 0, expiresAtMs })
  }

  async probeCommitRow(key: string): Promise<boolean | undefined> {
    return (await this.connection.getFeatures()).hasSkipLocked ? undefined : this.isLocked(toCommitKey(key))
  }

  tryRevoke(key: string, mark: number, expiresAtMs: number): Promise<boolean> {
    return this.queueRevocation({ key, mark, expiresAtMs })
  }

  /** A transaction that locked a missing row would block the inserts of other names. */
  private async prepareAll(requests: readonly GuardRequest[]): Promise<boolean[]> {
    const { hasNowait, isMultiPrimary, version } = await this.connection.getFeatures()
    if (!hasNowait) throw new StoreFailure('refused', `${this.connection.label}: ${GUARD_REQUIREMENT}, and the server is ${version}`)
    const { definition } = this.rows
    if (definition?.lacksTransactions) {
      throw this.rows.createFailure(
        `has the engine ${definition.engine}, but guard() needs row locks. Convert it with ALTER TABLE … ENGINE=InnoDB`,
      )
    }

    const expiresAtMs = Math.max(...requests.map((request) => request.expiresAtMs))
    // The same order in all processes prevents deadlocks.
    const keys = [...new Set(requests.flatMap(({ key }) => [key, toCommitKey(key)]))].sort()
    const expiries = await this.select('expires_at', keys)
    const missing = keys.filter((key) => !expiries.has(key))
    if (missing.length > 0) await this.create(missing, expiresAtMs)
    const probes = await this.probe(keys.filter((key) => (expiries.get(key) ?? expiresAtMs) < expiresAtMs - RETENTION_MS / 2))
    await this.raise([...probes].flatMap(([key, probe]) => (probe === 'locked' ? [] : { key, mark: 0, expiresAtMs })))
    return requests.map(() => isMultiPrimary)
  }

  /** The statement fails as a whole if another process has just created and locked one of the rows. Each repetition has fewer rows. */
  private async create(keys: readonly string[], expiresAtMs: number): Promise<void> {
    if ((await this.rows.insert(keys.map((key) => ({ key, version: 0, value: '', heldUntilMs: 0, expiresAtMs })))) > 0) return
    await this.connection.checkWritable()
    const existing = await this.select('version', keys)
    if (existing.size === 0) throw new StoreFailure('unreachable', `${this.connection.label}: another session has locked the table`)
    const missing = keys.filter((key) => !existing.has(key))
    if (missing.length === keys.length) {
      throw this.rows.createFailure('treats different names as equal. Change its column name to VARBINARY(3072)')
    }
    if (missing.length > 0) await this.create(missing, expiresAtMs)
  }

  private async revokeAll(requests: readonly GuardRequest[]): Promise<boolean[]> {
    const getState = (probes: Probes, { key, mark }: GuardRequest) => {
      // No transaction has locked a missing row, so it counts as revoked.
      const probe = probes.get(key) ?? mark
      if (probe === 'locked') return 'locked'
      return probe < mark ? 'behind' : 'revoked'
    }

    const before = await this.probe(getKeys(requests))
    const areAllRaised = await this.raise(requests.filter((request) => getState(before, request) === 'behind'))
    if (areAllRaised) return requests.map((request) => getState(before, request) !== 'locked')

    // A transaction may have locked a row since the probe. The update does not tell which rows it has written.
    const after = await this.probe(getKeys(requests))
    return requests.map((request) => getState(after, request) === 'revoked')
  }

  /** Resolves to whether all rows were written. */
  private async raise(requests: readonly GuardRequest[]): Promise<boolean> {
    if (requests.length === 0) return true
    // If several requests have the same name, the statement uses the first, which must have the largest mark.
    const sorted = [...requests].sort((a, b) => b.mark - a.mark)
    const version = `GREATEST(version, ${selectByName(sorted, ({ mark }) => mark)})`
    const assignments = `version = ${version}, expires_at = ${selectByName(sorted, ({ expiresAtMs }) => expiresAtMs)}`
    const keys = [...new Set(getKeys(requests))]
    const count = await this.rows.change(`UPDATE ${this.rows.byName} SET ${assignments} WHERE ${toNameCondition(keys)}`)
    // For other records, the `read()` that follows a change without effect reports a read-only server.
    if (count === 0) await this.connection.checkWritable()
    return count === keys.length
  }

  /** `NOWAIT` tells a locked row from a missing one in a single statement, but not which of several rows is locked. */
  private async probe(requested: readonly string[]): Promise<Probes> {
    const keys = [...new Set(requested)]
    if (keys.length < 2 || !(await this.connection.getFeatures()).hasSkipLocked) {
      return new Map((await Promise.all(keys.map((key) => this.probeOne(key)))).flatMap((probes) => [...probes]))
    }

    const probes = new Map<string, number | 'locked'>(await this.select('version', keys, 'FOR UPDATE SKIP LOCKED'))
    const skipped = keys.filter((key) => !probes.has(key))
    if (skipped.length === 0) return probes

    // A skipped row is either locked or missing. A plain read finds those that exist.
    const existing = await this.select('version', skipped)
    for (const key of existing.keys()) probes.set(key, 'locked')
    return probes
  }

  /** No transaction is guarded on a server without `NOWAIT`, but reentrant locks still ask. */
  private async probeOne(key: string): Promise<Probes> {
    const clause = (await this.connection.getFeatures()).hasNowait ? 'FOR UPDATE NOWAIT' : 'FOR UPDATE'
    return this.select('version', [key], clause).catch((error) =>
      isConflict(error) ? new Map([[key, 'locked' as const]]) : Promise.reject(error),
    )
  }

  private async select(column: string, keys: readonly string[], clause = ''): Promise<Map<string, number>> {
    return toNumbers(await this.rows.query(`SELECT name, ${column} FROM ${this.rows.byName} WHERE ${toNameCondition(keys)} ${clause}`))
  }
}
