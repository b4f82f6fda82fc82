/** Identifies a MySQL server, and decides what it may have lost if its grace record comes from another. */

import type { ServerIdentity, ServerObserver, StampedServer } from '../engine/documents/server-identity.js'
import type { GraceRecord, Loss } from '../grace-record.js'
import type { MysqlConnection } from './connection.js'

/** Every read of the time has this column. The members of a replication topology must have different IDs. */
export const STAMP_SQL = "CONCAT_WS(' ', @@server_id, @@port, @@hostname)"

/** The only way to the start time that needs no privilege and that a proxy sends to the primary. Every 16 million calls add a second. */
const START_SECONDS_SQL = '(UUID_SHORT() >> 24) & 0xFFFFFFFF'
const IS_DURABLE_SQL = '@@innodb_flush_log_at_trx_commit IN (1, 3) AND (@@sync_binlog = 1 OR NOT @@log_bin)'

/** The members are stored in the grace record. */
interface MysqlServer extends StampedServer {
  /** In whole seconds. */
  readonly startedMs: number
  readonly isDurable: boolean
}

export class MysqlIdentity implements ServerIdentity<MysqlServer> {
  observer: ServerObserver | undefined

  constructor(private readonly connection: MysqlConnection) {}

  /** Several primaries certify each write together, and a member that lags would seem to have lost the record. */
  get isMonitored(): boolean {
    return !this.connection.isMultiPrimary
  }

  async describe(): Promise<MysqlServer> {
    const [[stamp, startSeconds, isDurable] = []] = await this.connection.selectOnPrimary(
      `${STAMP_SQL}, ${START_SECONDS_SQL}, ${IS_DURABLE_SQL}`,
      'DUAL',
    )
    this.observer?.onStamp(`${stamp}`)
    return { stamp: `${stamp}`, startedMs: 1_000 * Number(startSeconds), isDurable: Number(isDurable) === 1 }
  }

  hidesRestart({ isDurable }: MysqlServer): boolean {
    return !isDurable
  }

  /** The record of a durable server keeps an earlier start time until a routine check replaces it. */
  isSameRun({ server: former, usedMs }: GraceRecord<MysqlServer>, { stamp, startedMs }: MysqlServer): boolean {
    const hasRunSinceLastUse = startedMs === former.startedMs || startedMs + 1_000 < usedMs
    return stamp === former.stamp && hasRunSinceLastUse
  }

  /** A container keeps its ID and its volume, but not its host name. Semisynchronous replication is no proof, because it can time out. */
  findLoss(record: GraceRecord<MysqlServer>, server: MysqlServer): Loss | undefined {
    if (this.isSameRun(record, server)) return undefined
    const [formerId, id] = [record.server, server].map(({ stamp }) => stamp.split(' ')[0])
    if (formerId !== id) return { cause: 'failover' }
    return record.server.isDurable ? undefined : { cause: 'restart' }
  }
}
