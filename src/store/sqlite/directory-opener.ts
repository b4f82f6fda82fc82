/**
 * Opens a lock directory, in as many attempts as it takes to get the database's mutex.
 *
 * The process listens on its socket first, so that peers can tell that the owner of the mutex is alive. Its liveness file cannot serve that
 * purpose: a locked file also tells peers that the stored clock is valid for this boot, which is true only after the first transaction.
 */

import { atExit } from '../../util/process/at-exit.js'
import { openSharedDatabase } from './database/database-files.js'
import { getClaimant, readMutexOwner } from './database/database-mutex.js'
import { BUSY, LockDatabase } from './database/lock-database.js'
import type { Tables } from './database/tables.js'
import type { DirectoryKind } from './directory/directory.js'
import { isBusyError } from './driver.js'
import type { PeerMonitor } from './peers/peer-monitor.js'

export interface OpenDirectory {
  readonly database: LockDatabase
  readonly peers: PeerMonitor
}

export class DirectoryOpener {
  /** Kept from one attempt to the next. */
  peers: PeerMonitor | undefined

  constructor(
    private readonly dir: string,
    private readonly prepare: (dir: string) => DirectoryKind,
    private readonly createPeers: () => PeerMonitor,
    private readonly onListenError: (error: Error) => void,
  ) {}

  /** Opens the database, and registers this process and its sessions. */
  tryOpen(sessions: readonly string[]): OpenDirectory | typeof BUSY {
    if (this.isStillLocked()) return BUSY
    try {
      const kind = this.prepare(this.dir)
      const opened = openSharedDatabase(this.dir, kind, () => this.openDatabase(kind, sessions))
      this.setPeers(undefined)
      return opened
    } catch (error) {
      if (isBusyError(error)) return BUSY
      this.cancel()
      throw error
    }
  }

  /** Deletes the files of failed attempts. */
  readonly cancel = (): void => {
    this.peers?.close(true)
    this.setPeers(undefined)
  }

  /** Keeps retries cheap, because they compete for CPU time with the process that they wait for. */
  private isStillLocked(): boolean {
    if (this.peers === undefined) return false
    const owner = readMutexOwner(this.dir)
    return owner !== '' && getClaimant(owner) !== this.peers.id
  }

  private openDatabase(kind: DirectoryKind, sessions: readonly string[]): OpenDirectory {
    // The whole directory may have been replaced.
    if (this.peers?.isSocketDeleted) this.cancel()
    const peers = this.peers ?? this.createPeers()
    this.setPeers(peers)
    peers.listen(this.onListenError)
    let isAnnounced = false
    const register = (tables: Tables): void => {
      isAnnounced = true
      peers.announce(this.onListenError)
      for (const session of sessions) tables.insertSession(session, peers.id)
    }
    try {
      return { database: LockDatabase.open(this.dir, kind, peers.id, register), peers }
    } catch (error) {
      if (isAnnounced) this.cancel()
      throw error
    }
  }

  private setPeers(peers: PeerMonitor | undefined): void {
    this.peers = peers
    atExit(this.cancel, peers !== undefined)
  }
}
