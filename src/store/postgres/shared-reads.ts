/** Combines concurrent reads. The connection runs one statement at a time, so a statement for each would delay renewals. */

import { coalesce } from '../../util/async/coalesce.js'
import { withTimeout } from '../../util/async/timeout.js'
import { systemClock } from '../../util/time/clock.js'
import { ScanQueue } from '../scan-queue.js'
import type { PostgresSettings, StoreConnections } from './connection/store-connections.js'
import type { PostgresRow } from './drivers/driver-connection.js'
import { isTransactionConflict, isValueError } from './failures.js'
import { getColumn, groupOmittedRequests, LIST_PAGE_SIZE, READ_DATABASE_ID_SQL } from './table/lock-table.js'

/** Behind a pooler, the store may get no connection until the transaction that awaits the reply has ended. */
const DATABASE_ID_TIMEOUT_MS = 3_000

interface Lookup {
  readonly key: string
  /** See `DocumentBackend.list()`. */
  readonly marker: string
  readonly needsPrimary: boolean
}

type LookupOutcome = { readonly rows: readonly PostgresRow[] } | { readonly error: unknown }

export class SharedReads {
  readonly isGuarded = coalesce((keys: readonly string[]) => this.probeGuards(keys), LIST_PAGE_SIZE)
  private readonly queueDatabaseId = coalesce((ids: readonly string[]) => this.compareDatabaseIds(ids), LIST_PAGE_SIZE)
  private readonly queueLookup = coalesce((lookups: readonly Lookup[]) => this.findAll(lookups), LIST_PAGE_SIZE)
  private readonly scans = new ScanQueue<readonly PostgresRow[]>(1)

  constructor(
    private readonly connections: StoreConnections,
    private readonly table: PostgresSettings['table'],
  ) {}

  /** Resolves to a row with the server's time, followed by the name's row if it is in use. */
  async find(lookup: Lookup): Promise<readonly PostgresRow[]> {
    const outcome = await this.queueLookup(lookup)
    if ('error' in outcome) throw outcome.error
    return outcome.rows
  }

  /** Resolves to a row with the server's time, followed by a page of the names in use. */
  scan(marker: string, prefix: string, fromKey: string): Promise<readonly PostgresRow[]> {
    const parameters = [marker, prefix, fromKey]
    return this.scans.run(JSON.stringify(parameters), () => this.connections.query(() => this.table.current.listPageSql, parameters))
  }

  /** Whether the store's database has this ID. A restart or failover changes it, and a pooler can hide both, so a mismatch is read again. */
  async hasDatabaseId(id: string): Promise<boolean> {
    if (id === this.table.databaseId) return true

    const createError = () => new Error(`the store did not confirm the transaction's database within ${DATABASE_ID_TIMEOUT_MS} ms`)
    return withTimeout(DATABASE_ID_TIMEOUT_MS, systemClock, this.queueDatabaseId(id), createError)
  }

  private async findAll(lookups: readonly Lookup[]): Promise<LookupOutcome[]> {
    // Each name is read once, so that it can have a reply to itself. The empty marker matches every row.
    const markers = new Map<string, string>()
    for (const { key, marker } of lookups) {
      const hasOtherMarker = markers.has(key) && markers.get(key) !== marker
      markers.set(key, hasOtherMarker ? '' : marker)
    }
    const server = lookups.some(({ needsPrimary }) => needsPrimary) ? 'primary' : 'any'
    try {
      const rows = await this.connections.query(() => this.table.current.lookUpSql, [JSON.stringify([...markers]), server])
      const rowsByKey = new Map(rows.map((row) => [row.name, row]))
      const toOutcome = (key: string): LookupOutcome => ({ rows: [rows[0], rowsByKey.get(key)].filter((row) => row !== undefined) })

      const largeOutcomes = new Map<string, LookupOutcome | undefined>()
      for (const group of groupOmittedRequests(lookups, rows)) {
        const outcomes = await this.findAll(group)
        for (const [index, { key }] of group.entries()) largeOutcomes.set(key, outcomes[index])
      }
      return lookups.map(({ key }) => largeOutcomes.get(key) ?? toOutcome(key))
    } catch (error) {
      if (!isValueError(error)) throw error
      // Halving the batch finds the name that the server rejects, for example because its encoding lacks a character.
      const half = lookups.length >> 1
      return half === 0 ? [{ error }] : [...(await this.findAll(lookups.slice(0, half))), ...(await this.findAll(lookups.slice(half)))]
    }
  }

  private async compareDatabaseIds(ids: readonly string[]): Promise<boolean[]> {
    const [row] = await this.connections.query(() => READ_DATABASE_ID_SQL, '')
    this.table.databaseId = getColumn(row, 'id')
    return ids.map((id) => id === this.table.databaseId)
  }

  private async probeGuards(keys: readonly string[]): Promise<boolean[]> {
    try {
      const rows = await this.connections.query(() => this.table.current.isGuardedSql, JSON.stringify(keys))
      const guarded = new Set(rows.map(({ name }) => name))
      return keys.map((key) => guarded.has(key))
    } catch (error) {
      if (!isTransactionConflict(error)) throw error
      // A row was updated concurrently, so the states are unknown.
      return keys.map(() => true)
    }
  }
}
