/**
 * The backend of the SQLite store: keeps lock documents in a database that the processes of one machine share. It also detects when one of
 * those processes exits, and when the lock directory is deleted or replaced.
 */

import { backoff } from '../../util/async/backoff.js'
import { sleep } from '../../util/async/timeout.js'
import { BoundedMap } from '../../util/collections/bounded-map.js'
import { atExit } from '../../util/process/at-exit.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { hrtimeClock, type Timer } from '../../util/time/clock.js'
import type {
  BackendListener,
  DocumentBackend,
  DocumentPage,
  DocumentSnapshot,
  DocumentUpdate,
  SessionExitHandler,
  SessionMessage,
} from '../documents/backend.js'
import { fromKey, toKey } from '../documents/keys.js'
import { closedFailure, StoreFailure, type StoreFilter } from '../store.js'
import { syncWal } from './database/database-files.js'
import { BUSY } from './database/lock-database.js'
import { MutexRecovery } from './database/mutex-recovery.js'
import type { DocumentRow, Tables } from './database/tables.js'
import { TransactionQueue } from './database/transaction-queue.js'
import { type DirectoryKind, prepareDirectory } from './directory/directory.js'
import { translateFileError } from './directory/failures.js'
import { MoveDetector } from './directory/move-detector.js'
import { DirectoryOpener, type OpenDirectory } from './directory-opener.js'
import { decodeMessage, encodeMessage } from './peers/message-codec.js'
import { PeerMonitor } from './peers/peer-monitor.js'
import { isBusyError } from './sqlite.js'

/** The interval of the health check, which verifies the directory and retries failed connections to watched processes. */
const HEALTH_CHECK_MS = 500
/** The delay before checking again on a process that has closed its connection but not yet exited. */
const exitRecheckDelayMs = backoff({ baseMs: 5 })
const MAX_EXIT_RECHECKS = 5
/** The search for the files of killed processes ends at this many live ones, which suggest that there is little to clean up. */
const MAX_LIVE_SAMPLES = 2

interface Transaction extends OpenDirectory {
  readonly tables: Tables
}

/**
 * By directory. The locksmiths of a thread take turns, so that only one of them retries a locked database. Hundreds that retry separately
 * would leave no CPU time for the process that has locked it.
 */
const schedulers = new BoundedMap<string, { queue: TransactionQueue<Transaction>; mutexRecovery: MutexRecovery }>(100)

/** Keeps the liveness files of an exiting holder from being garbage-collected, which would unlock them. */
const exitingPeers: PeerMonitor[] = []

export class FileBackend implements DocumentBackend {
  readonly detectsProcessExit = true
  readonly hasMonotonicClock = true
  canNotify = true
  private opened: OpenDirectory | undefined
  private readonly listeners = new Map<string, BackendListener>()
  /** By process id, the sessions that hold a lock for which a local claim is waiting. */
  private readonly sessionsByProcess = new Map<string, Set<string>>()
  private readonly queue: TransactionQueue<Transaction>
  private readonly mutexRecovery: MutexRecovery
  private readonly opener: DirectoryOpener
  private readonly moveDetector: MoveDetector
  private readonly exitChecks = new Map<string, Promise<boolean>>()
  /** Why locally held locks may have been lost. Set until the listeners have been notified. */
  private pendingLoss: StoreFailure | undefined
  /** Why this process receives no notifications. Set until it has been reported. */
  private listenError: Error | undefined
  private hasWaited = false
  private checkingAllPeers: Promise<unknown> | undefined
  private healthTimer: Timer | undefined
  private closed = false

  constructor(
    private readonly dir: string,
    private readonly prefix: string,
    private readonly onSessionsEnded: SessionExitHandler,
    prepare: (dir: string) => DirectoryKind = prepareDirectory,
  ) {
    const shared = schedulers.get(dir) ?? {
      queue: new TransactionQueue(dir, hrtimeClock),
      mutexRecovery: new MutexRecovery(dir, hrtimeClock),
    }
    schedulers.set(dir, shared)
    this.moveDetector = new MoveDetector(dir)
    this.queue = shared.queue
    this.mutexRecovery = shared.mutexRecovery
    const onDisconnect = (process: string) => void this.onPeerDisconnected(process)
    const createPeers = () => new PeerMonitor(dir, (line) => this.onLine(line), onDisconnect)
    this.opener = new DirectoryOpener(dir, prepare, createPeers, (error) => this.onListenError(error))
  }

  get lastReplyAtMs(): number | undefined {
    return this.queue.lastCommitAtMs
  }

  get lastError(): StoreFailure | undefined {
    return this.queue.lastError
  }

  toLocalTime(timeMs: number): number {
    return this.opened === undefined ? timeMs : this.opened.database.clock.toLocalMs(timeMs)
  }

  async update<Result>(name: string, apply: (snapshot: DocumentSnapshot) => DocumentUpdate<Result>): Promise<Result> {
    const key = toKey(this.prefix + name)
    let outgoing: [SessionMessage, string | undefined][] = []
    const result = await this.transact(({ tables, database: { clock } }) => {
      const nowMs = clock.now()
      const isListening = (session: string) => tables.getProcess(session) !== undefined
      const snapshot = { document: tables.getDocument(key), nowMs, minTokenMs: clock.minTokenMs, isListening }
      const { result, document, expiresAtMs, messages } = apply(snapshot)
      if (document === null) {
        tables.deleteDocument(key)
        clock.record(nowMs)
      } else if (document !== undefined) {
        const isPermanent = expiresAtMs === Number.POSITIVE_INFINITY
        tables.putDocument(key, document, isPermanent ? null : expiresAtMs)
        if (!isPermanent && tables.prune(nowMs)) clock.record(nowMs)
      }
      outgoing = messages.map((message) => [message, tables.getProcess(message.session)])
      return result
    })
    // After a release, the caller may block the event loop or exit, so the next holder must have been notified by then.
    const sending = outgoing.flatMap(([message, process]) => this.send(message, process) ?? [])
    if (sending.length > 0) await Promise.all(sending)
    return result
  }

  persist(): Promise<void> {
    return syncWal(this.dir)
  }

  async list({ name, prefix = '' }: StoreFilter, marker: string, cursor?: string): Promise<DocumentPage> {
    const key = toKey(this.prefix + (name ?? prefix))
    return this.transact(({ tables, database }) => {
      const page = name === undefined ? tables.listPage(cursor ?? key, marker) : undefined
      const rows = page?.rows ?? [{ name: key, state: tables.getDocument(key) }]
      const matches = (rows as DocumentRow[]).filter((row) => row.state !== undefined && row.name.startsWith(key))
      return {
        nowMs: database.clock.now(),
        entries: matches.map((row) => ({ name: fromKey(row.name).slice(this.prefix.length), document: row.state })),
        // Names are sorted, so all names with the prefix are contiguous.
        nextCursor: page?.next?.startsWith(key) ? page.next : undefined,
      }
    })
  }

  async listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    await this.transact(({ tables, peers }) => tables.insertSession(session, peers.id))
    this.listeners.set(session, listener)
    this.healthTimer ??= hrtimeClock.after(HEALTH_CHECK_MS, () => this.checkHealth())
    return async () => {
      if (this.listeners.get(session) !== listener) return
      this.listeners.delete(session)
      if (this.closed) return
      await this.transact(({ tables }) => tables.deleteSession(session))
      await this.onSessionsEnded([session], true)
    }
  }

  watchSessions(sessions: readonly string[]): void {
    this.hasWaited = true
    this.reportListenError()
    // After a failure, the waiter's next poll calls this method again.
    if (this.opened !== undefined && sessions.length > 0) this.watch(sessions).catch(() => undefined)
  }

  private async watch(sessions: readonly string[]): Promise<void> {
    const { peers, processes, endedSessions } = await this.transact((transaction) => this.trackProcesses(transaction, sessions))
    if (this.opened?.peers !== peers) return
    for (const process of processes) peers.watch(process)
    // These sessions ended after the store's reply, and their exit will not be reported again.
    if (endedSessions.length > 0) await this.onSessionsEnded(endedSessions, false)
  }

  async checkForExits(sessions: readonly string[]): Promise<boolean> {
    if (sessions.length === 0) return false
    const { processes, endedSessions } = await this.transact((transaction) => this.trackProcesses(transaction, sessions))
    // The caller awaits the checks, which may sleep.
    const exits = await withProcessAlive(() => Promise.all([...processes].map((process) => this.reapIfExited(process))))
    return endedSessions.length > 0 || exits.includes(true)
  }

  async close(): Promise<void> {
    if (this.closed) return
    this.queue.flush()
    this.closed = true
    this.opener.cancel()
    this.healthTimer?.cancel()
    this.moveDetector.close()
    this.listeners.clear()
    // Updates that have just been committed send their notifications in a microtask.
    await Promise.resolve()
    // Flush notifications, or the next holder would learn of its grant only when it polls.
    await this.opened?.peers.flush()
    if (this.opened !== undefined) this.closeDirectory(this.opened)
  }

  private transact<Result>(work: (transaction: Transaction) => Result): Promise<Result> {
    return this.queue.run(this.attempt, work)
  }

  private readonly attempt = (work: (transaction: Transaction) => void, spin: boolean): typeof BUSY | undefined => {
    if (this.closed) throw closedFailure()
    try {
      const opened = this.opened?.database.isIntact ? this.opened : this.open()
      if (opened !== BUSY) {
        const { database, peers } = opened
        if (database.tryTransaction((tables) => work({ tables, database, peers }), spin) !== BUSY) return undefined
      }
    } catch (error) {
      if (!isBusyError(error)) throw translateFileError(this.dir, error)
    }
    const { peers } = this.opened ?? this.opener
    if (peers !== undefined) void this.mutexRecovery.check(peers)
    return BUSY
  }

  /** Opens the directory. If it was already open, it has been deleted or replaced, and all its locks are lost. */
  private open(): OpenDirectory | typeof BUSY {
    // A moved directory stays open, so that its holders keep their locks.
    this.moveDetector.assertNotMoved()
    if (this.opened !== undefined) {
      this.closeDirectory(this.opened)
      this.pendingLoss = new StoreFailure('unreachable', `the lock directory ${this.dir} was deleted, emptied or replaced`)
    }
    const opened = this.opener.tryOpen([...this.listeners.keys()])
    if (opened === BUSY) return BUSY
    this.opened = opened
    this.moveDetector.track()
    atExit(this.onProcessExit, true)
    void Promise.resolve().then(() => this.reportLoss())
    // Cleaning up is left to a later process while many compete for the database.
    if (!this.queue.isContended) void this.reapSampledPeers(opened)
    return opened
  }

  /** Notifies all listeners that their locks may have been lost and, once the directory is open again, that they should resynchronize. */
  private reportLoss(): void {
    const { pendingLoss, opened } = this
    if (pendingLoss === undefined) return
    if (opened !== undefined) this.pendingLoss = undefined
    for (const listener of [...this.listeners.values()]) {
      listener.onDisconnected(pendingLoss)
      if (opened !== undefined) listener.onRestored()
    }
  }

  private checkHealth(): void {
    this.healthTimer = undefined
    if (this.closed || this.listeners.size === 0) return
    this.healthTimer = hrtimeClock.after(HEALTH_CHECK_MS, () => this.checkHealth())
    try {
      if (!this.isHealthy()) this.recover()
      this.opened?.peers.reconnectWatched()
    } catch {
      // The next claim reports the error.
    }
    this.reportLoss()
  }

  /**
   * Whether other processes can still see this process. One that deletes its sessions also deletes its liveness file. This does not access
   * the database, because a process that is suspended during an access blocks all others.
   */
  private isHealthy(): boolean {
    if (this.opened === undefined) return false
    const { database, peers } = this.opened
    return database.isIntact && database.checkFiles() && database.clock.isCurrent && peers.isVisible
  }

  /** An idle process does not create a directory that is gone. Its next request does. */
  private recover(): void {
    if (this.opened?.database.isIntact || !this.isIdle) this.attempt((transaction) => this.repair(transaction), true)
    else if (this.opened !== undefined) this.closeDirectory(this.opened)
  }

  private get isIdle(): boolean {
    return [...this.listeners.values()].every((listener) => listener.isIdle?.())
  }

  private repair({ tables, database, peers }: Transaction): void {
    database.clock.now()
    if (!peers.isVisible) peers.announce((error) => this.onListenError(error))
    for (const session of this.listeners.keys()) {
      if (tables.getProcess(session) === peers.id) continue
      tables.insertSession(session, peers.id)
      const message = `another process assumed this one had exited, and released its locks in ${this.dir}`
      this.pendingLoss = new StoreFailure('unreachable', message)
    }
  }

  /** Reaps processes that were killed while no other process was waiting for their locks. */
  private async reapSampledPeers({ peers }: OpenDirectory): Promise<void> {
    try {
      let liveCount = 0
      for (const process of peers.samplePeers()) if (!(await this.reapIfExited(process)) && ++liveCount === MAX_LIVE_SAMPLES) return
    } catch {
      // The next process that opens the directory tries again.
    }
  }

  /** The connection to a process closed or failed. If the process is exiting, its liveness file may stay locked for a moment. */
  private async onPeerDisconnected(process: string, recheck = 0): Promise<void> {
    const hasExited = await this.reapIfExited(process).catch(() => false)
    if (hasExited || this.closed || recheck === MAX_EXIT_RECHECKS) return
    hrtimeClock.after(exitRecheckDelayMs(recheck), () => void this.onPeerDisconnected(process, recheck + 1))
  }

  /** Resolves to whether a process has exited, after releasing its locks if it has. */
  private reapIfExited(process: string): Promise<boolean> {
    // One check per process at a time: a check may try to connect, and a failed connection triggers a check.
    const check = this.exitChecks.get(process) ?? this.runExitCheck(process).finally(() => this.exitChecks.delete(process))
    this.exitChecks.set(process, check)
    return check
  }

  private async runExitCheck(process: string): Promise<boolean> {
    const { opened, sessionsByProcess } = this
    if (this.closed || opened === undefined) return false
    const status = await opened.peers.getStatus(process)
    if (status === 'alive' || (status === 'unknown' && (await this.reappears(process, opened)))) return false
    const deletedSessions = await this.reap(process)
    if (deletedSessions === undefined) return false
    const sessions = [...new Set([...deletedSessions, ...(sessionsByProcess.get(process) ?? [])])]
    sessionsByProcess.delete(process)
    if (sessions.length > 0) await this.onSessionsEnded(sessions, deletedSessions.length > 0)
    // The second pass deletes the process's files.
    if (deletedSessions.length > 0) await this.reap(process)
    return true
  }

  /**
   * Deletes and returns the sessions of an exited process or, if it has none, deletes its files. Never both in one transaction: until the
   * commit (forever, if this process is killed first), others would see sessions without a file and wait in {@link reappears}.
   * Resolves to undefined if the process is alive after all: it was still starting when it was checked.
   */
  private reap(process: string): Promise<string[] | undefined> {
    return this.transact(({ tables, peers }) => {
      if (peers.isLivenessFileLocked(process)) return undefined
      const sessions = tables.listSessions(process)
      if (sessions.length > 0) tables.deleteProcessSessions(process)
      else peers.removePeer(process)
      return sessions
    })
  }

  /** Whether a process of unknown status is alive. It then repairs its liveness file and its socket within {@link HEALTH_CHECK_MS}. */
  private async reappears(process: string, { peers }: OpenDirectory): Promise<boolean> {
    if (await this.transact(({ tables }) => tables.listSessions(process).length === 0)) return false
    // After a reboot, all processes are in this state. Checked one by one, each waiter in a queue would cost another grace period.
    this.checkingAllPeers ??= this.checkAllPeers().finally(() => (this.checkingAllPeers = undefined))
    await sleep(hrtimeClock, 2 * HEALTH_CHECK_MS)
    return this.opened?.peers === peers && (await peers.getStatus(process)) === 'alive'
  }

  /** Never rejects: a process that blocks a claim is checked again. */
  private async checkAllPeers(): Promise<void> {
    const processes = await this.transact(({ tables, peers }) => tables.listProcesses().filter((id) => id !== peers.id)).catch(() => [])
    await Promise.allSettled(processes.map((process) => this.reapIfExited(process)))
  }

  /** Finds the other processes that these sessions belong to, and the sessions that have ended. */
  private trackProcesses({ tables, peers }: Transaction, sessions: readonly string[]) {
    const processes = new Set<string>()
    const endedSessions: string[] = []
    for (const session of sessions) {
      const process = tables.getProcess(session)
      if (process === undefined) endedSessions.push(session)
      if (process === undefined || process === peers.id) continue
      processes.add(process)
      this.sessionsByProcess.set(process, (this.sessionsByProcess.get(process) ?? new Set<string>()).add(session))
    }
    return { peers, processes, endedSessions }
  }

  private send(message: SessionMessage, process: string | undefined): Promise<void> | undefined {
    if (!this.listeners.has(message.session))
      return process === undefined ? undefined : this.opened?.peers.send(process, encodeMessage(message))
    // Local sessions also receive their messages asynchronously, after the operation, as they would over a network.
    void Promise.resolve().then(() => this.listeners.get(message.session)?.onMessage(message.payload))
    return undefined
  }

  private onLine(line: string): void {
    const message = decodeMessage(line)
    if (message === undefined) return
    const deliver = () => this.listeners.get(message.session)?.onMessage(message.payload)
    // A grant expires in the store's time. After a suspend, this process must resynchronize before converting that time.
    if (this.opened?.database.clock.hasClockJumped !== true) deliver()
    else this.transact(({ database }) => database.clock.now()).then(deliver, () => undefined)
  }

  private onListenError(error: Error): void {
    this.canNotify = false
    this.listenError = error
    this.reportListenError()
  }

  /** Warns only once a claim has had to wait, because nothing else is delayed. */
  private reportListenError(): void {
    const error = this.listenError
    if (error === undefined || !this.hasWaited || this.listeners.size === 0) return
    this.listenError = undefined
    const effect = 'Waiting lock requests poll every 200 ms instead. Check that this process can create sockets in that directory'
    const message = `Failed to listen for lock notifications in ${this.dir}: ${error.message}. ${effect}`
    for (const listener of this.listeners.values()) listener.onWarning('NO_WAKE_UP', message)
  }

  /**
   * Deregisters an idle process on exit. A holder stays registered, because the application's own `exit` listeners may still rely on its
   * locks. Other processes detect its exit as they detect a kill.
   */
  private readonly onProcessExit = (): void => {
    this.queue.onProcessExit()
    const { opened } = this
    if (opened === undefined) return
    if (this.isIdle) return this.closeDirectory(opened)
    exitingPeers.push(opened.peers)
    this.opened = undefined
    opened.database.close()
  }

  private closeDirectory({ database, peers }: OpenDirectory): void {
    atExit(this.onProcessExit, false)
    this.opened = undefined
    this.sessionsByProcess.clear()
    let isDeregistered = false
    try {
      isDeregistered = database.tryTransaction((tables) => tables.deleteProcessSessions(peers.id), true) !== BUSY
    } catch {
      // Other processes will detect the exit.
    }
    try {
      // Close the database first: peers check the liveness file to find out whether the owner of its mutex was killed.
      database.close()
    } finally {
      peers.close(isDeregistered)
    }
  }
}
