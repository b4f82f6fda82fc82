/** Combines concurrent reads. The connection runs one statement at a time, so a statement for each would delay renewals. */

import { coalesce } from '../../util/async/coalesce.js'
import { ScanQueue } from '../scan-queue.js'
import type { PostgresSettings, StoreConnections } from './connection/store-connections.js'
import type { PostgresRow } from './drivers/driver-connection.js'
import { isTransactionConflict, isValueError } from './failures.js'
import { groupOmittedRequests, LIST_PAGE_SIZE } from './table/lock-table.js'

interface Lookup {
  readonly key: string
  /** See `DocumentBackend.list()`. */
  readonly marker: string
  readonly needsPrimary: boolean
}

type LookupOutcome = { readonly rows: readonly PostgresRow[] } | { readonly error: unknown }

export class SharedReads {
  readonly isGuarded = coalesce((keys: readonly string[]) => this.probeGuards(keys), LIST_PAGE_SIZE)
  readonly readToken = coalesce((keys: readonly string[]) => this.readTokens(keys), LIST_PAGE_SIZE)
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

  private async readTokens(keys: readonly string[]): Promise<(number | undefined)[]> {
    const rows = await this.connections.query(() => this.table.current.readTokensSql, JSON.stringify(keys))
    const tokens = new Map(rows.map(({ name, token }) => [name, Number(token)]))
    return keys.map((key) => tokens.get(key))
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
