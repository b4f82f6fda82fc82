/** What a database backend tells `database-loss-monitor.ts` about its server. */

import type { ServerRules } from '../../grace-record.js'

/** The name of the lock that has the grace record. It is a stored format. */
export const GRACE_RECORD_NAME = '\u0001grace'

export interface ServerIdentity<Server extends StampedServer = StampedServer> extends ServerRules<Server> {
  /** Set by the monitor. */
  observer?: ServerObserver | undefined
  /** Whether losses can be detected, as far as is known. */
  readonly isMonitored?: boolean
  /** Reads the facts about the server, with a statement of its own. */
  describe(): Promise<Server>
  /** Whether this server can restart and lose writes without a change of its stamp. */
  hidesRestart(server: Server): boolean
}

export interface StampedServer {
  /** The stamp that the server's replies carry. */
  readonly stamp: string
}

/** How a backend reports what it sees of its server, before it delivers the reply. */
export interface ServerObserver {
  onStamp(stamp: string): void
  /** A connection was opened. */
  onConnected(): void
  /** A read of locks has also read the record. */
  onRecord(text: string | undefined): void
}
