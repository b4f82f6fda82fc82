/** Runs the reads that wait for a server to catch up. They use a second connection if they can, so that renewals do not wait too. */

import { systemClock, type Timer } from '../../util/time/clock.js'
import type { ConsistentReader, OnProgress, StoredRecord } from '../engine/records/backend.js'
import type { MysqlConnection } from './connection.js'
import { isConnectionLimit } from './failures.js'

const MAX_IDLE_MS = 5_000
/** If the user has a connection limit, another process may need the second connection's slot for its only one. */
const LIMITED_IDLE_MS = 50
const RECONNECT_DELAY_MS = 60_000

export class ConsistentReads implements ConsistentReader {
  readonly label: string
  private refusedAtMs = Number.NEGATIVE_INFINITY
  private maxIdleMs = MAX_IDLE_MS
  private idleTimer: Timer | undefined
  private isClosed = false

  constructor(
    private readonly main: MysqlConnection,
    private readonly second: MysqlConnection,
    private readonly select: (connection: MysqlConnection, keys: readonly string[], onProgress?: OnProgress) => Promise<StoredRecord[]>,
  ) {
    this.label = main.label
  }

  get isConnecting(): boolean {
    return this.second.isConnecting
  }

  async read(keys: readonly string[], onProgress?: OnProgress): Promise<StoredRecord[]> {
    try {
      return await this.select(await this.chooseConnection(), keys, onProgress)
    } finally {
      this.idleTimer?.cancel()
      if (!this.isClosed) this.idleTimer = systemClock.after(this.maxIdleMs, () => this.second.logOutIfIdle())
    }
  }

  /** The main connection is replaced when one of its own requests times out. */
  disconnect(): void {
    this.second.disconnect()
  }

  close(): Promise<void> {
    this.isClosed = true
    this.idleTimer?.cancel()
    return this.second.close()
  }

  private async chooseConnection(): Promise<MysqlConnection> {
    if (systemClock.now() - this.refusedAtMs < RECONNECT_DELAY_MS) return this.main
    try {
      const { hasUserLimit } = await this.second.getFeatures()
      this.maxIdleMs = hasUserLimit ? LIMITED_IDLE_MS : MAX_IDLE_MS
      return this.second
    } catch (error) {
      // If an earlier read still waits on the server, this one would block the main connection.
      if (this.second.hasAbandonedStatement && !isConnectionLimit(error)) throw error
      this.refusedAtMs = systemClock.now()
      return this.main
    }
  }
}
