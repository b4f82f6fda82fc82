/** The storage interface of `DocumentStore`, for SQLite, PostgreSQL and record stores. A backend handles documents and sessions, not locks. */

import type { Connections } from '../rules/lock-state.js'
import type { GuardRow, LockStore, StoreFailure, StoreFilter } from '../store.js'

export interface SessionMessage {
  /** The recipient. */
  readonly session: string
  readonly payload: string
}

/** The output of an update function. */
export interface DocumentUpdate<Result> {
  readonly result: Result
  /** The new document. Null deletes the document, and undefined leaves it unchanged. */
  readonly document?: string | null | undefined
  /** When the document may be deleted because all of its entries have expired. Infinity means never. */
  readonly expiresAtMs: number
  /** The update must be written before this time or not at all, because it depends on a lease that expires then. */
  readonly writeDeadlineMs: number
  /** The first token of the new holders if the lock has changed hands. Undefined if a previous holder remains or the lock is free. */
  readonly newToken: number | undefined
  /** The lock changes hands after `guard()` was called. It may be written only if no transaction locks the guard record. */
  readonly guardMark?: number | undefined
  /** The update would shorten a lease or a cached result if its time was read before the clock was set back. */
  readonly isClockCritical?: boolean
  /** How many operations the update combines. */
  readonly operationCount: number
  /** Sent after the update has been written. */
  readonly messages: readonly SessionMessage[]
}

/** The bounds of a server's time at one moment. `ServerClock` has the rule for their use. */
export interface TimeInterval {
  readonly earliestMs: number
  readonly latestMs: number
  /** That moment on this process's clock. */
  readonly localMs: number
}

/** The input of an update function: the stored document and the backend's time. */
export interface DocumentSnapshot {
  readonly document: string | undefined
  /** Milliseconds since the epoch on the backend's clock, which all processes share. */
  readonly nowMs: number
  /** Present if the time is not known exactly. {@link nowMs} is then its earliest time. */
  readonly interval?: TimeInterval
  /** A lower bound for new fencing tokens, because {@link nowMs} may be behind the tokens of deleted documents. Absent: 0. */
  readonly minTokenMs?: number
  isListening(session: string): boolean
  /** Another process has just changed or reserved the document, so that this update had to start over. */
  readonly isContended?: boolean
  /** A transaction depends on the current holder, so the lock must not be granted to another claim. */
  readonly isGuarded?: boolean
  /** Absent: the backend cannot tell whether waiters are connected. */
  readonly connections?: Connections | undefined
}

/** The documents of several locks, all read at the same time. */
export interface DocumentPage extends Pick<DocumentSnapshot, 'nowMs'> {
  readonly entries: readonly { readonly name: string; readonly document: string }[]
  /** The cursor for the next page. Undefined on the last page. */
  readonly nextCursor?: string | undefined
}

/** `list` searches for the marker in this many characters at the start of a document. */
export const MARKER_SEARCH_LENGTH = 40

export interface BackendListener {
  onMessage(payload: string): void
  /** The backend is reachable again. Documents may have been lost, and messages missed. */
  onRestored(): void
  onDisconnected(error: Error): void
  onWarning(code: string, message: string): void
  /** Whether the session neither holds nor awaits a lock. Absent: false. */
  isIdle?(): boolean
}

interface ExitDetector {
  /** Starts monitoring the processes of these sessions. An exit is reported to the {@link SessionExitHandler}. */
  watch(sessions: readonly string[]): void
  /** Checks immediately whether the process of any of these sessions has exited. */
  check(sessions: readonly string[]): Promise<boolean>
}

export interface DocumentBackend {
  /** Whether the backend's time never decreases, even if the system clock is set back. */
  readonly hasMonotonicClock: boolean
  /** Whether messages are delivered. If not, waiters poll frequently. */
  readonly canNotify: boolean
  /** See {@link LockStore.canAcquireBeforeSubscribe}. */
  readonly canAcquireBeforeSubscribe?: boolean
  /** See {@link LockStore.lastReplyAtMs}. */
  readonly lastReplyAtMs?: number | undefined
  /** Why updates currently fail. Undefined if they succeed or the cause is unknown. */
  readonly lastError: StoreFailure | undefined
  /**
   * Updates the document of a lock atomically. If another process writes first, `apply` is called again with the new document.
   *
   * @param firstLineOnly `apply` needs only the first line of the document. It may receive only that line, and the rest is preserved
   * @param onRead called before an asynchronous read. An operation that began later must not get its result from that snapshot
   */
  update<Result>(
    name: string,
    apply: (snapshot: DocumentSnapshot) => DocumentUpdate<Result>,
    firstLineOnly?: boolean,
    onRead?: () => void,
  ): Promise<Result>
  /**
   * Lists the documents that have a second line, or `marker` in their first {@link MARKER_SEARCH_LENGTH} characters, and possibly others.
   * Results are paginated so that a large listing does not block other work.
   *
   * @param cursor the `nextCursor` of the previous page
   */
  list(filter: StoreFilter, marker: string, cursor?: string): Promise<DocumentPage>
  /** Delivers the session's messages and registers it as listening for other processes. Resolves to a function that undoes both. */
  listen(session: string, listener: BackendListener): Promise<() => Promise<void>>
  /** Converts a backend time to this process's clock, never to a later time. Absent if the snapshots have an `interval`. */
  toLocalTime?(timeMs: number): number
  /** Absent if the backend cannot detect that a session's process has exited. */
  readonly exits?: ExitDetector | undefined
  /** Makes the completed updates survive a power loss. Absent if they always do. */
  persist?(): Promise<void>
  /** See {@link LockStore.guardRow}. @param mark implements `GuardRecord.mark()` */
  readonly guardRow?: ((name: string, mark: (id: string) => Promise<boolean>) => GuardRow) | undefined
  /** Whether a transaction still keeps the lock from changing hands. It costs one statement. See {@link DocumentUpdate.guardMark}. */
  isGuarded?(name: string, guardMark: number | undefined): Promise<boolean>
  readonly reconnectIfSilent?: LockStore['reconnectIfSilent']
  readonly load?: LockStore['load']
  close(): Promise<void>
}

/** Called when the processes of these sessions have exited. If `isFirst`, no other process seems to know, so release their locks. */
export type SessionExitHandler = (sessions: readonly string[], isFirst: boolean) => Promise<void>
