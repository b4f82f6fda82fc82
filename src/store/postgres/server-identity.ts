/** Identifies a PostgreSQL server, and decides what it may have lost if its grace record comes from another. */

import type { ServerIdentity, ServerObserver, StampedServer } from '../engine/documents/server-identity.js'
import type { GraceRecord, Loss } from '../grace-record.js'
import { StoreFailure } from '../store.js'
import type { PostgresSettings, StoreConnections } from './connection/store-connections.js'
import { getColumn } from './table/lock-table.js'

/** The SQLSTATE classes of errors that concern any statement: connection, transaction state, rollback, resources and operator intervention. */
const OUTAGE_CLASSES = /^(08|25|40|53|57)/

/** The members are stored in the grace record. */
interface PostgresServer extends StampedServer {
  /** The cluster's identifier and its timeline, which a promotion changes. Empty if the server does not tell. */
  readonly timeline: string
  readonly isUnlogged: boolean
  readonly usesFsync: boolean
  readonly hasSynchronousStandbys: boolean
}

/** A stamp has the server's start time, which is empty if the role may not read it, and the table's OID. */
function parseStamp({ stamp }: StampedServer): { startTime: string; table: string } {
  const [startTime = '', table = ''] = stamp.split('/')
  return { startTime, table }
}

export class PostgresIdentity implements ServerIdentity<PostgresServer> {
  observer: ServerObserver | undefined
  private last: Pick<PostgresServer, 'stamp' | 'timeline'> | undefined

  constructor(
    private readonly connections: StoreConnections,
    private readonly table: PostgresSettings['table'],
  ) {}

  async describe(): Promise<PostgresServer> {
    // This goes first, so that a refusal of all statements, as by a pooler in an outage, is not blamed on the timeline's functions.
    const [row] = await this.connections.query(() => this.table.current.describeSql, '')
    const stamp = getColumn(row, 'stamp')
    this.observer?.onStamp(stamp)

    // A primary keeps its timeline until it stops. Each statement costs a round trip, for which the requests of locks wait.
    const { startTime } = parseStamp({ stamp })
    const known = this.last?.stamp === stamp ? this.last.timeline : undefined
    // Without a start time, the stamp does not show a failover. A denied statement is still not repeated.
    const isKnown = known !== undefined && (startTime !== '' || known === '')
    const timeline = isKnown ? known : await this.readTimeline(startTime)
    this.last = { stamp, timeline }
    const isTrue = (column: string) => getColumn(row, column) === 'true'
    return { stamp, timeline, isUnlogged: isTrue('unlogged'), usesFsync: isTrue('fsync'), hasSynchronousStandbys: isTrue('synchronous') }
  }

  /** After the crash of one backend, the server recovers without a new start time. */
  hidesRestart(server: PostgresServer): boolean {
    return server.isUnlogged || parseStamp(server).startTime === ''
  }

  canLoseRecord({ isUnlogged }: PostgresServer): boolean {
    return isUnlogged
  }

  isSameRun({ server: former }: GraceRecord<PostgresServer>, server: PostgresServer): boolean {
    const hasOtherTimeline = former.timeline !== '' && server.timeline !== '' && former.timeline !== server.timeline
    return haveSameStart(former, server) && !hasOtherTimeline
  }

  findLoss(record: GraceRecord<PostgresServer>, server: PostgresServer): Loss | undefined {
    const former = record.server
    // A table that was created anew has no record, so this one was filled from a dump or by logical replication.
    if (parseStamp(former).table !== parseStamp(server).table) return { cause: 'restore' }
    if (this.isSameRun(record, server)) return undefined

    const hasRestarted = former.timeline !== '' && former.timeline === server.timeline
    if (hasRestarted) return former.usesFsync && !former.isUnlogged ? undefined : { cause: 'restart' }
    return former.hasSynchronousStandbys && !former.isUnlogged ? undefined : { cause: 'failover' }
  }

  /** Some hosts deny these functions, each with another error. Locking goes on, but a restart then counts as a failover. */
  private async readTimeline(startTime: string): Promise<string> {
    try {
      const [row] = await this.connections.connection.query(() => this.table.current.timelineSql)
      // With the new server's timeline under the old one's stamp, a failover would count as a restart.
      if (getColumn(row, 'start') !== startTime)
        throw new StoreFailure('unreachable', 'the server changed while it was checked. Retry later')
      return getColumn(row, 'timeline')
    } catch (error) {
      const isRefused = error instanceof StoreFailure && error.replyCode !== '' && !OUTAGE_CLASSES.test(error.replyCode)
      if (!isRefused) throw error
      return ''
    }
  }
}

/** The roles of a fleet may differ in what they can read. */
function haveSameStart(a: PostgresServer, b: PostgresServer): boolean {
  const startTimes = [a, b].map((server) => parseStamp(server).startTime)
  return startTimes.includes('') || startTimes[0] === startTimes[1]
}
