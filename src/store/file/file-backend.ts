/**
 * The engine for a file that the processes of one machine share. It also notices when one of them ends, and when the folder is deleted or
 * replaced.
 */

import { sleep } from '../../util/async/timeout.js'
import { atExit } from '../../util/process/at-exit.js'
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
import { closedFailure, StoreFailure, type StoreFilter } from '../store.js'
import { describeBlockingWriter } from './blocking-writer.js'
import { BusyRetryQueue } from './busy-retry-queue.js'
import { type DirectoryKind, prepareDirectory, translateFileError } from './directory.js'
import { BUSY, LockDatabase, type PreparedStatements } from './lock-database.js'
import { decodeMessage, encodeMessage } from './message-codec.js'
import { PeerMonitor } from './peer-monitor.js'
import { isBusyError } from './sqlite.js'

/** How often a process checks the folder, and the processes that it can't connect to. */
const LOOK_MS = 500
/** When the connection to a process has ended, but not yet the process, it is checked again after this time, then twice this time, and so on. */
const SECOND_LOOK_MS = 5
const SECOND_LOOKS = 5

interface OpenDirectory {
  readonly database: LockDatabase
  readonly peers: PeerMonitor
}

export class FileBackend implements DocumentBackend {
  readonly detectsProcessExit = true
  readonly hasMonotonicClock = true
  readonly maxClockLagMs = 0
  canNotify = true
  private opened: OpenDirectory | undefined
  private readonly listeners = new Map<string, BackendListener>()
  /** For each other process, those of its sessions that hold a lock for which somebody here waits. */
  private readonly known = new Map<string, Set<string>>()
  private readonly line = new BusyRetryQueue(
    () => new StoreFailure('unreachable', `locks in ${this.folder}: ${describeBlockingWriter(this.folder)}`),
  )
  private readonly checking = new Map<string, Promise<boolean>>()
  /** Why locks that are held here may be lost. The listeners still have to be told. */
  private loss: StoreFailure | undefined
  private looking: Timer | undefined
  private closed = false

  constructor(
    private readonly folder: string,
    private readonly prefix: string,
    private readonly ended: SessionExitHandler,
    private readonly prepare: (folder: string) => DirectoryKind = prepareDirectory,
  ) {}

  get lastError(): StoreFailure | undefined {
    return this.line.lastError
  }

  toLocalTime(timeMs: number): number {
    return this.opened === undefined ? timeMs : this.opened.database.clock.toLocalMs(timeMs)
  }

  async update<Result>(name: string, step: (present: DocumentSnapshot) => DocumentUpdate<Result>): Promise<Result> {
    const key = keyOf(this.prefix + name)
    let outgoing: [SessionMessage, string | undefined][] = []
    const result = await this.transact((sql, { database: file }) => {
      const nowMs = file.clock.now()
      const row = sql.get.get(key) as { state: string } | undefined
      const processes = new Map<string, string | undefined>()
      const isListening = (session: string) => {
        if (!processes.has(session)) processes.set(session, processOf(sql, session))
        return processes.get(session) !== undefined
      }
      const {
        result,
        document: text,
        expiresAtMs: endsMs,
        messages,
      } = step({ document: row?.state, nowMs, minTokenMs: file.clock.minTokenMs, isListening })
      if (text === null) {
        sql.remove.run(key)
        file.clock.record(nowMs)
      } else if (text !== undefined) {
        const isLasting = endsMs === Number.POSITIVE_INFINITY
        sql.put.run(key, text, isLasting ? null : endsMs)
        if (!isLasting && sql.prune.run(nowMs).changes > 0) file.clock.record(nowMs)
      }
      outgoing = messages.map((message) => [message, processOf(sql, message.session)])
      return result
    })
    for (const [message, process] of outgoing) this.tell(message, process)
    return result
  }

  async list({ name, prefix = '' }: StoreFilter, mark: string, from?: string): Promise<DocumentPage> {
    const key = keyOf(this.prefix + (name ?? prefix))
    return this.transact((sql, { database: file }) => {
      const begin = from ?? key
      const next = name === undefined ? (sql.nextPageStart.get(begin) as { name: string } | undefined)?.name : undefined
      const rows = (
        name === undefined ? sql.listPage.all(begin, next ?? null, mark) : [{ name: key, ...(sql.get.get(key) as object) }]
      ) as Partial<Row>[]
      const found = rows.filter((row) => row.state !== undefined && (row.name as string).startsWith(key)) as Row[]
      const sessions = new Set((sql.listSessions.all() as { session: string }[]).map(({ session }) => session))
      return {
        nowMs: file.clock.now(),
        entries: found.map((row) => ({ name: this.nameOf(row.name), document: row.state })),
        isListening: (session: string) => sessions.has(session),
        // Names are sorted, so those with the same beginning follow each other.
        nextCursor: next?.startsWith(key) ? next : undefined,
      }
    })
  }

  async listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    await this.transact((sql, { peers: neighbours }) => void sql.insertSession.run(session, neighbours.id))
    this.listeners.set(session, listener)
    this.looking ??= hrtimeClock.after(LOOK_MS, () => this.look())
    return async () => {
      if (this.listeners.get(session) !== listener) return
      this.listeners.delete(session)
      if (this.closed) return
      await this.transact((sql) => void sql.deleteSession.run(session))
      await this.ended([session], true)
    }
  }

  watchSessions(sessions: readonly string[]): void {
    const { opened } = this
    if (opened === undefined) return
    try {
      // Only read: a transaction would hold up other processes.
      const { sql } = opened.database
      for (const process of this.processesOf(sql, sessions)) opened.peers.watch(process)
      const gone = sessions.filter((session) => processOf(sql, session) === undefined)
      // They ended after the store's reply, and nobody will report it again.
      if (gone.length > 0) void this.ended(gone, false).catch(() => undefined)
    } catch {
      // The waiter asks again soon, which leads here once more.
    }
  }

  async checkForExits(sessions: readonly string[]): Promise<boolean> {
    if (sessions.length === 0) return false
    const [processes, isAnyGone] = await this.transact((sql) => {
      return [this.processesOf(sql, sessions), sessions.some((session) => processOf(sql, session) === undefined)] as const
    })
    let isAny = isAnyGone
    for (const process of processes) isAny = (await this.checkEnd(process)) || isAny
    return isAny
  }

  async close(): Promise<void> {
    if (this.closed) return
    this.closed = true
    this.looking?.cancel()
    this.listeners.clear()
    // Otherwise the next holder would learn of its grant only when it asks again.
    await this.opened?.peers.flush()
    if (this.opened !== undefined) this.end(this.opened)
  }

  /** Tries at once, so that it works even in a process that is about to end. If earlier changes still wait, it waits behind them. */
  private async transact<Result>(work: Work<Result>): Promise<Result> {
    const done = this.line.isEmpty ? this.attempt(work, true) : BUSY
    return done === BUSY ? this.line.enqueue(() => this.attempt(work)) : (done as Result)
  }

  private attempt<Result>(work: Work<Result>, patiently = false): Result | typeof BUSY {
    if (this.closed) throw closedFailure()
    try {
      const opened = this.opened?.database.isIntact ? this.opened : this.open()
      return opened.database.tryTransaction((sql) => work(sql, opened), patiently)
    } catch (error) {
      if (isBusyError(error)) return BUSY
      throw translateFileError(this.folder, error)
    }
  }

  /** Opens the folder. If it was open before, it has been deleted or replaced, and all locks in it are lost. */
  private open(): OpenDirectory {
    if (this.opened !== undefined) {
      this.end(this.opened)
      this.loss = new StoreFailure('unreachable', `the folder ${this.folder} was deleted, emptied or replaced`)
    }
    const file = LockDatabase.open(this.folder, this.prepare(this.folder))
    const neighbours = new PeerMonitor(
      this.folder,
      (line) => this.heard(line),
      (process) => void this.lost(process),
    )
    const opened = { database: file, peers: neighbours }
    const begun = file.tryTransaction((sql) => {
      neighbours.announce((error) => this.warnOfSilence(error))
      for (const session of this.listeners.keys()) sql.insertSession.run(session, neighbours.id)
    })
    if (begun === BUSY) {
      neighbours.close(true)
      file.close()
      throw Object.assign(new Error('database is locked'), { code: 'SQLITE_BUSY' })
    }
    this.opened = opened
    atExit(this.leave, true)
    void Promise.resolve().then(() => this.doubt())
    void this.lookAtStrangers(opened)
    return opened
  }

  /** Tells all listeners that their locks may be lost, and to ask again once the folder is open. */
  private doubt(): void {
    const { loss, opened } = this
    if (loss === undefined) return
    if (opened !== undefined) this.loss = undefined
    for (const listener of [...this.listeners.values()]) {
      listener.onDisconnected(loss)
      if (opened !== undefined) listener.onRestored()
    }
  }

  private look(): void {
    this.looking = undefined
    if (this.closed || this.listeners.size === 0) return
    this.looking = hrtimeClock.after(LOOK_MS, () => this.look())
    try {
      if (!this.isInOrder()) this.attempt((sql, opened) => this.putInOrder(sql, opened))
      this.opened?.peers.reconnectWatched()
    } catch {
      // The next claim fails with the reason.
    }
    this.doubt()
  }

  /** Whether other processes still see this one and its sessions. It only reads, so it holds up nobody. */
  private isInOrder(): boolean {
    const { opened } = this
    opened?.database.checkJournal()
    if (opened === undefined || !opened.database.isIntact || !opened.database.clock.isCurrent || !opened.peers.isVisible) return false
    return Array.from(this.listeners.keys()).every((session) => processOf(opened.database.sql, session) === opened.peers.id)
  }

  private putInOrder(sql: PreparedStatements, { database: file, peers: neighbours }: OpenDirectory): void {
    file.clock.now()
    if (!neighbours.isVisible) neighbours.announce((error) => this.warnOfSilence(error))
    for (const session of this.listeners.keys()) {
      if (processOf(sql, session) === neighbours.id) continue
      sql.insertSession.run(session, neighbours.id)
      this.loss = new StoreFailure('unreachable', `another process took this one for dead, and what it held in ${this.folder} for free`)
    }
  }

  /** Looks for processes that were killed while nobody waited for them. */
  private async lookAtStrangers({ peers: neighbours }: OpenDirectory): Promise<void> {
    try {
      for (const process of neighbours.samplePeers()) await this.checkEnd(process)
    } catch {
      // The next process that opens the folder does it.
    }
  }

  /** The connection to a process has ended or failed. The process may be ending, and its file still be locked for a moment. */
  private async lost(process: string, times = 0): Promise<void> {
    const hasEnded = await this.checkEnd(process).catch(() => false)
    if (hasEnded || this.closed || times === SECOND_LOOKS) return
    hrtimeClock.after(SECOND_LOOK_MS * 2 ** times, () => void this.lost(process, times + 1))
  }

  /** Whether a process has ended. If so, its locks are freed. */
  private checkEnd(process: string): Promise<boolean> {
    // A check may try to connect, and a failure to connect starts a check: so there is only one at a time.
    const checking = this.checking.get(process) ?? this.checkEndNow(process).finally(() => this.checking.delete(process))
    this.checking.set(process, checking)
    return checking
  }

  private async checkEndNow(process: string): Promise<boolean> {
    const { opened, known } = this
    if (this.closed || opened === undefined || (await opened.peers.isAlive(process))) return false
    if (await this.isOnlyHidden(process, opened)) return false
    const entered = await this.clearUp(process)
    if (entered === undefined) return false
    const sessions = [...new Set([...entered, ...(known.get(process) ?? [])])]
    known.delete(process)
    if (sessions.length > 0) await this.ended(sessions, entered.length > 0)
    // Once more, for its files.
    if (entered.length > 0) await this.clearUp(process)
    return true
  }

  /**
   * Deletes the sessions of a process that has ended, and returns them; if it has none, deletes its files. Never both in one change: until
   * the commit, or for good if this process is killed before it, others would see sessions without a file, and wait in {@link isOnlyHidden}.
   * Undefined: it was only starting when it was checked.
   */
  private clearUp(process: string): Promise<string[] | undefined> {
    return this.transact((sql, { peers: neighbours }) => {
      if (neighbours.isLivenessFileLocked(process)) return undefined
      const rows = sql.listProcessSessions.all(process) as { session: string }[]
      if (rows.length > 0) sql.deleteProcessSessions.run(process)
      else neighbours.removePeer(process)
      return rows.map(({ session }) => session)
    })
  }

  /** Whether the process is alive after all, and only its file was deleted: a living process creates it again within {@link LOOK_MS}. */
  private async isOnlyHidden(process: string, { database: file, peers: neighbours }: OpenDirectory): Promise<boolean> {
    if (!neighbours.isLivenessFileMissing(process) || file.sql.listProcessSessions.all(process).length === 0) return false
    await sleep(hrtimeClock, 2 * LOOK_MS)
    return this.opened?.peers === neighbours && neighbours.isAlive(process)
  }

  private processesOf(sql: PreparedStatements, sessions: readonly string[]): Set<string> {
    const found = new Set<string>()
    for (const session of sessions) {
      const process = processOf(sql, session)
      if (process === undefined || process === this.opened?.peers.id) continue
      found.add(process)
      const known = this.known.get(process)
      if (known === undefined) this.known.set(process, new Set([session]))
      else known.add(session)
    }
    return found
  }

  private tell(message: SessionMessage, process: string | undefined): void {
    // To a session of this process, too, messages arrive after the operation, as over a network.
    if (this.listeners.has(message.session)) {
      void Promise.resolve().then(() => this.listeners.get(message.session)?.onMessage(message.payload))
    } else if (process !== undefined) {
      this.opened?.peers.send(process, encodeMessage(message))
    }
  }

  private heard(line: string): void {
    const message = decodeMessage(line)
    if (message === undefined) return
    const deliver = () => this.listeners.get(message.session)?.onMessage(message.payload)
    // A grant expires by the store's time. After a sleep, this process must catch up before it converts that time.
    if (this.opened?.database.clock.hasClockJumped !== true) deliver()
    else this.transact((_, { database: file }) => file.clock.now()).then(deliver, () => undefined)
  }

  private warnOfSilence(error: Error): void {
    this.canNotify = false
    const text = `this process can't be woken when a lock in ${this.folder} is free, and asks for it every 200 ms: ${error.message}`
    for (const listener of this.listeners.values()) listener.onWarning('NO_WAKE_UP', text)
  }

  /** Runs when the process exits, so that others need not find out that it has ended. */
  private readonly leave = (): void => {
    if (this.opened !== undefined) this.end(this.opened)
  }

  private end({ database: file, peers: neighbours }: OpenDirectory): void {
    atExit(this.leave, false)
    this.opened = undefined
    this.known.clear()
    let isTidy = false
    try {
      isTidy = file.tryTransaction((sql) => void sql.deleteProcessSessions.run(neighbours.id), true) !== BUSY
    } catch {
      // Others will notice that this process has ended.
    }
    neighbours.close(isTidy)
    file.close()
  }

  private nameOf(key: string): string {
    return JSON.parse(`"${key}"`).slice(this.prefix.length)
  }
}

type Work<Result> = (sql: PreparedStatements, opened: OpenDirectory) => Result

interface Row {
  readonly name: string
  readonly state: string
}

/** Escapes a name as in JSON, because SQLite compares texts only up to a NUL. */
function keyOf(name: string): string {
  return JSON.stringify(name).slice(1, -1)
}

function processOf(sql: PreparedStatements, session: string): string | undefined {
  return (sql.getProcess.get(session) as { process: string } | undefined)?.process
}
