/** What `RowUpdater` needs from a database: versioned rows with one lock document each, and writes that depend on the version. */

import type { StoreFailure } from '../../store.js'
import type { DocumentUpdate, LockDocument } from '../documents/backend.js'
import type { Connections } from '../rules/lock-state.js'
import type { ReservationRequest } from './contention.js'

export interface Row {
  /** 0 if the row does not exist. */
  readonly version: number
  readonly document: LockDocument | undefined
  /** The versions of the latest writes, newest first, if the storage records them. */
  readonly history?: readonly number[] | undefined
}

export interface RowRequest {
  readonly key: string
  readonly holdersOnly: boolean
  /** Otherwise, a recent sample of the server's clock is enough. */
  readonly needsTime: boolean
  /** Either all requests of a read have one, or none. */
  readonly reservation: ReservationRequest | undefined
}

export interface ReadRow extends Row {
  readonly isReserved: boolean
  /** A local time before the read, after which the document has not changed. Default: the time of the reply. */
  readonly unchangedSinceMs?: number
  /** For {@link RowStorage.getConnections}. */
  readonly checkedKeys?: string | null | undefined
  /** Why the row cannot be used. */
  readonly failure?: StoreFailure
}

/** A conditional write of the state of one lock name. */
export interface RowWrite extends DocumentUpdate<unknown> {
  readonly key: string
  /** The row that the write is based on. */
  readonly base: Row
  /** The row version that the write is based on, or the initial version of a new row. */
  readonly expectedVersion: number
  /** Without a `queue`, the stored one remains. */
  readonly document: LockDocument
  /** Whether to insert the row. Otherwise, the write has no effect if the row has been deleted since it was read. */
  readonly isNew: boolean
  /**
   * Set for a grant that assumes that the name is free, without having read it. It also replaces a row of any version that expired before
   * this time. The time is an estimate, so it counts only if the server's clock has reached it: after that clock was set back, a running
   * lease would seem to have expired.
   */
  readonly freeAtMs: number | undefined
}

/** The outcomes of writes, by key. A write that is in none of these lost to another process. */
export interface WriteOutcomes {
  readonly versions: ReadonlyMap<string, number>
  readonly histories?: ReadonlyMap<string, readonly number[]>
  /** Skipped because a transaction guards the lock. */
  readonly guarded: ReadonlySet<string>
  /** The server rolled writes back because of a concurrent transaction, so a missing row does not mean that it drops inserts. */
  readonly hadConflict?: boolean
  readonly failures?: ReadonlyMap<string, unknown>
  readonly doubts?: ReadonlyMap<string, Doubt> | undefined
}

/** A write that may have been executed. */
export interface Doubt {
  /** Returns undefined if the current row does not tell. @param rows the current rows of all writes in doubt, by key */
  wasWritten(row: Row, rows: ReadonlyMap<string, Row>): boolean | undefined
  getFailure(): StoreFailure
}

export interface RowStorage {
  /** The server checks `writeDeadlineMs` and `freeAtMs` of a write, and reads its time together with the rows. */
  readonly checksDeadlines?: boolean
  /** The server checks the guard as part of a write. Otherwise, the storage revokes it first. */
  readonly checksGuard?: boolean
  readonly storesQueueSeparately?: boolean
  /** A write that loses a race is so expensive that the next round should reserve the row. */
  readonly reservesEarly?: boolean
  /** The most rows that one round reserves. The others are only read. */
  readonly maxReservations?: number | undefined
  /** Also samples the server's clock. Omits the rows whose reservation is refused, and resolves to undefined after a conflict. */
  read(requests: readonly RowRequest[]): Promise<ReadonlyMap<string, ReadRow> | undefined>
  write(writes: readonly RowWrite[]): Promise<WriteOutcomes>
  /** Whether one of the values in a batch caused the error, so that the others would succeed. */
  isValueError?(error: unknown): boolean
  /** @param onUnchecked called if the answer needs a read */
  getConnections?(checkedKeys: ReadRow['checkedKeys'], onUnchecked: () => void): Connections | undefined
}
