/** The backend of the SQLite store: keeps lock documents in a shared database, and recovers when its directory is deleted or replaced. */

import { BoundedMap } from '../../util/collections/bounded-map.js'
import { atExit } from '../../util/process/at-exit.js'
import { hrtimeClock, type Timer } from '../../util/time/clock.js'
import type {
  Apply,
  BackendListener,
  DocumentBackend,
  DocumentPage,
  SessionExitHandler,
  SessionMessage,
} from '../engine/documents/backend.js'
import { fromKey, toKey } from '../engine/documents/keys.js'
import { closedFailure, StoreFailure, type StoreFilter } from '../store.js'
import { syncWal } from './database/database-files.js'
import { BUSY } from './database/lock-database.js'
import { MutexRecovery } from './database/mutex-recovery.js'
import type { Tables } from './database/tables.js'
import { TransactionQueue } from './database/transaction-queue.js'
import type { DirectoryKind } from './directory/directory.js'
import { translateFileError } from './directory/failures.js'
import { MoveDetector } from './directory/move-detector.js'
import { DirectoryOpener, type OpenDirectory } from './directory-opener.js'
import { isBusyError } from './driver.js'
import { decodeMessage, encodeMessage } from './peers/message-codec.js'
import { PeerMonitor } from './peers/peer-monitor.js'
import { HEALTH_CHECK_MS, PeerReaper } from './peers/peer-reaper.js'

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

export class SqliteBackend implements DocumentBackend {
  readonly hasMonotonicClock = true
  readonly listsInOrder = true
  deliversMessages = true
  private opened: OpenDirectory | undefined
  private readonly listeners = new Map<string, BackendListener>()
  private readonly queue: TransactionQueue<Transaction>
  private readonly mutexRecovery: MutexRecovery
  private readonly opener: DirectoryOpener
  private readonly moveDetector: MoveDetector
  private readonly reaper: PeerReaper
  /** Why locally held locks may have been lost. Set until the listeners have been notified. */
  private pendingLoss: StoreFailure | undefined
  /** Why this process receives no notifications. Set until it has been reported. */
  private listenError: Error | undefined
  /** Updates that are in flight or have failed. One may be a release that its session has given up on. */
  private uncommittedCount = 0
  private hasWaited = false
  private healthTimer: Timer | undefined
  private closed = false

  constructor(
    private readonly dir: string,
    private readonly prefix: string,
    private readonly onSessionsEnded: SessionExitHandler,
    prepare: (dir: string) => DirectoryKind,
  ) {
    const shared = schedulers.get(dir) ?? {
      queue: new TransactionQueue(dir, hrtimeClock),
      mutexRecovery: new MutexRecovery(dir, hrtimeClock),
    }
    schedulers.set(dir, shared)
    this.moveDetector = new MoveDetector(dir)
    this.queue = shared.queue
    this.mutexRecovery = shared.mutexRecovery
    this.reaper = new PeerReaper(this.transact, () => (this.closed ? undefined : this.opened?.peers), onSessionsEnded)
    const onDisconnect = (process: string) => void this.reaper.onPeerDisconnected(process)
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

  async update<Result>(name: string, apply: Apply<Result>): Promise<Result> {
    const key = toKey(this.prefix + name)
    let outgoing: [SessionMessage, string | undefined][] = []
    this.uncommittedCount += 1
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
    this.uncommittedCount -= 1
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
      const document = page === undefined ? tables.getDocument(key) : undefined
      const matches = page?.rows.filter((row) => row.name.startsWith(key)) ?? (document === undefined ? [] : [{ name: key, document }])
      return {
        nowMs: database.clock.now(),
        entries: matches.map((row) => ({ name: fromKey(row.name).slice(this.prefix.length), document: row.document })),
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
      // The search for a session's entries reads the whole table. Any entry that is left ends with the next use of its lock.
      const mayHaveEntries = listener.isIdle?.() !== true || this.uncommittedCount > 0
      await this.transact(({ tables }) => tables.deleteSession(session))
      await this.onSessionsEnded([session], mayHaveEntries)
    }
  }

  readonly exits = {
    watch: (sessions: readonly string[]): void => {
      this.hasWaited = true
      this.reportListenError()
      // After a failure, the waiter's next poll calls this method again.
      if (this.opened !== undefined && sessions.length > 0) this.reaper.watch(sessions).catch(() => undefined)
    },
    check: (sessions: readonly string[]) => this.reaper.checkForExits(sessions),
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

  private readonly transact = <Result>(work: (transaction: Transaction) => Result): Promise<Result> => this.queue.run(this.attempt, work)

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
    if (peers !== undefined) void this.mutexRecovery.check(peers, this.opened === undefined)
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
    if (!this.queue.isContended) void this.reaper.reapSampledPeers(opened.peers)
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
    this.deliversMessages = false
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
    this.reaper.sessionsByProcess.clear()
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
