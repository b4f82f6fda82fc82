/** Tracks the other processes (peers) that use a lock directory: checks whether they are alive, and sends them messages. */

import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { getProcessId, PROCESS_ID_PREFIX } from '../directory/file-names.js'
import { LivenessFiles } from './liveness-files.js'
import { PeerSockets } from './peer-sockets.js'

/** How many peers a process checks at most when it opens the directory, to clean up the files that killed processes leave behind. */
const SAMPLE_SIZE = 8

export class PeerMonitor {
  /** The id of this process or thread within the directory. */
  readonly id = PROCESS_ID_PREFIX + randomBytes(8).toString('base64url')
  private state: 'new' | 'listening' | 'announced' | 'closed' = 'new'
  private readonly livenessFiles: LivenessFiles
  private readonly sockets: PeerSockets
  /** Processes that hold a lock for which a local claim is waiting. */
  private readonly watched = new Set<string>()

  constructor(
    private readonly dir: string,
    onLine: (line: string) => void,
    /** Called when the connection to a peer closes or fails, which may mean that the peer has exited. */
    onDisconnect: (process: string) => void,
  ) {
    this.livenessFiles = new LivenessFiles(dir, this.id)
    this.sockets = new PeerSockets(dir, this.id, onLine, onDisconnect)
  }

  get isClosed(): boolean {
    return this.state === 'closed'
  }

  /** See {@link PeerSockets.isDeleted}. */
  get isSocketDeleted(): boolean {
    return this.sockets.isDeleted
  }

  /** Shows that this process is alive before it can {@link announce} itself, which then keeps the socket if it is still in place. */
  listen(onListenError: (error: Error) => void): void {
    if (this.state !== 'listening' || this.sockets.isStale || this.sockets.isDeleted) this.sockets.listen(onListenError)
    this.state = 'listening'
  }

  /** Makes this process visible to its peers. Must be called in a write transaction: see {@link LivenessFiles.lockOwnFile}. */
  announce(onListenError: (error: Error) => void): void {
    this.livenessFiles.lockOwnFile()
    this.listen(onListenError)
    this.state = 'announced'
  }

  /** Whether peers can still see this process. A cleanup may have deleted its files, or a peer may be unable to reach its socket. */
  get isVisible(): boolean {
    return this.livenessFiles.ownFileExists && !this.sockets.isStale
  }

  watch(process: string): void {
    if (process === this.id) return
    this.watched.add(process)
    this.sockets.connect(process)
  }

  /** Retries failed connections to watched processes. */
  reconnectWatched(): void {
    for (const process of this.watched) this.sockets.connect(process)
  }

  /** See {@link PeerSockets.send}. */
  send(process: string, line: string): Promise<void> | undefined {
    return this.sockets.send(process, line)
  }

  flush(): Promise<void> {
    return this.sockets.flush()
  }

  /**
   * Also tries the socket: a live process has no locked file if the file was deleted, or if it read the file and so dropped its lock.
   * `unknown` means that the file is missing or the socket is inaccessible. A live process repairs both at its next health check.
   */
  async getStatus(process: string): Promise<'alive' | 'ended' | 'unknown'> {
    if (this.isLivenessFileLocked(process)) return 'alive'
    const socketStatus = await this.sockets.getStatus(process)
    if (socketStatus === 'listening') return 'alive'
    // The file may have been deleted or locked again in the meantime.
    const fileStatus = this.livenessFiles.getStatus(process)
    return fileStatus === 'ended' && socketStatus === 'unknown' ? 'unknown' : fileStatus
  }

  /** Checks only the file, so it can miss a process that {@link getStatus} finds. In a write transaction, no process can be mid-startup. */
  isLivenessFileLocked(process: string): boolean {
    return this.livenessFiles.getStatus(process) === 'alive'
  }

  /** Returns a random sample of the peers, including those that have not announced themselves. */
  samplePeers(): string[] {
    const peers = [...new Set(readdirSync(this.dir).map(getProcessId))].filter((id): id is string => id !== undefined && id !== this.id)
    const start = Math.floor(Math.random() * peers.length)
    return [...peers.slice(start), ...peers.slice(0, start)].slice(0, SAMPLE_SIZE)
  }

  /** Deletes the files of an exited process. Must be called in a write transaction. */
  removePeer(process: string): void {
    this.watched.delete(process)
    this.livenessFiles.remove(process)
    this.sockets.removeSocketFile(process)
  }

  /** @param removeFiles true if this process's sessions were deleted from the database, so that no peer has to detect its exit */
  close(removeFiles: boolean): void {
    this.state = 'closed'
    // Unlock the liveness file first: peers check it as soon as their connection closes.
    this.livenessFiles.close(removeFiles)
    this.sockets.close(removeFiles)
  }
}
