/** The other processes that lock in a folder: finds out which are alive, and sends them messages. */

import { randomBytes } from 'node:crypto'
import { PROCESS_ID_PREFIX } from './legacy-compat.js'
import { LivenessFiles } from './liveness-files.js'
import { PeerSockets } from './peer-sockets.js'

/** How many others a process checks when it opens the folder. Those that were killed leave files behind. */
const LOOKED_AT = 8

export class PeerMonitor {
  /** The id of this process or thread in this folder. */
  readonly id = PROCESS_ID_PREFIX + randomBytes(8).toString('base64url')
  private readonly lives: LivenessFiles
  private readonly post: PeerSockets
  /** Processes that hold a lock for which somebody here waits. */
  private readonly watched = new Set<string>()

  constructor(
    folder: string,
    heard: (line: string) => void,
    /** Called when the connection to a process ends or fails, which may mean that the process has ended. */
    private readonly lost: (process: string) => void,
  ) {
    this.lives = new LivenessFiles(folder, this.id)
    this.post = new PeerSockets(folder, this.id, heard, (process) => this.lost(process))
  }

  /** Shows others that this process is alive. Call it within a change: see {@link LivenessFiles.lockOwnFile}. */
  announce(problem: (error: Error) => void): void {
    this.lives.lockOwnFile()
    this.post.listen(problem)
  }

  /** Whether others still see this process: somebody may have cleaned the folder. */
  get isVisible(): boolean {
    return this.lives.ownFileExists
  }

  watch(process: string): void {
    if (process === this.id) return
    this.watched.add(process)
    this.post.connect(process)
  }

  /** Tries again to connect to watched processes where that failed. */
  reconnectWatched(): void {
    for (const process of this.watched) this.post.connect(process)
  }

  send(process: string, line: string): void {
    this.post.send(process, line)
  }

  /** Resolves when all messages have been written. */
  flush(): Promise<void> {
    return this.post.flush()
  }

  /**
   * Also tries to connect, because a living process may have no locked file: somebody deleted it, or the process itself has read it, which
   * unlocks it.
   */
  async isAlive(process: string): Promise<boolean> {
    return this.lives.getStatus(process) === 'alive' || this.post.isReachable(process)
  }

  /** Whether the process has no file, because the process itself or somebody else has deleted it. */
  isLivenessFileMissing(process: string): boolean {
    return this.lives.getStatus(process) === 'unknown'
  }

  /** Looks at the file only, so it may be wrong where {@link isAlive} is right. Within a change no process can be just starting. */
  isLivenessFileLocked(process: string): boolean {
    return this.lives.getStatus(process) === 'alive'
  }

  /** Some of the other processes, chosen at random. */
  samplePeers(): string[] {
    const all = this.lives.list().filter((process) => process !== this.id)
    const from = Math.floor(Math.random() * all.length)
    return [...all.slice(from), ...all.slice(0, from)].slice(0, LOOKED_AT)
  }

  /** Deletes the files of a process that has ended. Call it within a change. */
  removePeer(process: string): void {
    this.watched.delete(process)
    this.lives.remove(process)
    this.post.removeSocketFile(process)
  }

  /** @param isTidy the sessions of this process are deleted from the file, so that nobody has to notice its end */
  close(isTidy: boolean): void {
    // In this order, because others check this file as soon as their connection ends.
    this.lives.close(isTidy)
    this.post.close(isTidy)
  }
}
