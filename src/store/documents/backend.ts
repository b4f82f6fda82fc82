/** What a {@link DocumentStore} keeps its texts in. An engine knows names, texts and sessions, but nothing of locks. */

import type { LockStore, StoreFailure, StoreFilter } from '../store.js'

export interface SessionMessage {
  /** The session that it is for. */
  readonly session: string
  readonly payload: string
}

/** What a step makes of a text. */
export interface DocumentUpdate<Result> {
  readonly result: Result
  /** The new text; null: delete it; undefined: leave it as it is. */
  readonly document?: string | null | undefined
  /** When the text may be deleted, because everything in it has expired. Infinity: never. */
  readonly expiresAtMs: number
  /** The change must be written before this time, or not at all: it counted on a lease that ends then. */
  readonly writeDeadlineMs: number
  /** The first token of the new holders, if the name has changed hands. Undefined: an earlier holder still has it, or nobody does. */
  readonly newToken: number | undefined
  /** To be sent once the change is written. */
  readonly messages: readonly SessionMessage[]
}

/** What a step gets to see. */
export interface DocumentSnapshot {
  readonly document: string | undefined
  /** Milliseconds since 1970 by the engine's clock, which all processes share. */
  readonly nowMs: number
  /** A time that new fencing tokens must exceed, because {@link nowMs} may be behind the tokens of deleted texts. Absent: 0. */
  readonly minTokenMs?: number
  isListening(session: string): boolean
  /** A transaction relies on the present holder, so that nobody else may be granted the name. Absent: false. */
  readonly isGuarded?: boolean
}

/** Texts of several names, all read at one moment. */
export interface DocumentPage extends Omit<DocumentSnapshot, 'document'> {
  readonly entries: readonly { readonly name: string; readonly document: string }[]
  /** Pass this as `from` to get the next ones. Undefined: there are none. */
  readonly nextCursor?: string | undefined
}

/** The mark that `list` looks for is within so many characters from the beginning of a text. */
export const MARKER_SEARCH_LENGTH = 40

export interface BackendListener {
  onMessage(text: string): void
  /** The engine can be reached again. Texts may have been lost, and messages missed. */
  onRestored(): void
  onDisconnected(error: Error): void
  onWarning(code: string, message: string): void
}

export interface DocumentBackend {
  /** Whether it notices when a process ends. */
  readonly detectsProcessExit: boolean
  /** Whether its time never goes back, even if a clock is set. */
  readonly hasMonotonicClock: boolean
  /** Whether messages arrive. If not, waiters ask often. */
  readonly canNotify: boolean
  /** Why nothing can be changed at the moment. Undefined: it can, or nothing is known. */
  readonly lastError: StoreFailure | undefined
  /**
   * Changes the text of a name by `step`, atomically. If another process was faster, `step` is called again with the new text.
   *
   * @param firstLine `step` needs only the first line of the text. It may get that alone, and the rest stays as it is
   */
  update<Result>(name: string, step: (present: DocumentSnapshot) => DocumentUpdate<Result>, firstLine?: boolean): Promise<Result>
  /**
   * Finds the texts that have `mark` in their first {@link MARKER_SEARCH_LENGTH} characters, or a second line; it may return others too. It returns some
   * at a time, so that nobody is held up for long.
   *
   * @param from the `next` of the call before
   */
  list(filter: StoreFilter, mark: string, from?: string): Promise<DocumentPage>
  /** Delivers messages for the session, and shows other processes that it listens. The function that it resolves to ends both. */
  listen(session: string, listener: BackendListener): Promise<() => Promise<void>>
  /** Converts a time of the engine to one of this process's clock: the same moment, or a little earlier. */
  toLocalTime(timeMs: number): number
  /** How far {@link DocumentSnapshot.nowMs} may be behind the true time, at most. */
  readonly maxClockLagMs: number
  /** From now on, notice when the process of one of these sessions ends, and call {@link SessionExitHandler}. */
  watchSessions(sessions: readonly string[]): void
  /** Looks now whether the process of one of these sessions has ended. */
  checkForExits(sessions: readonly string[]): Promise<boolean>
  /** See {@link LockStore.guardRow}. */
  readonly guardRow?: LockStore['guardRow']
  close(): Promise<void>
}

/**
 * Called when the processes of these sessions have ended.
 *
 * @param isFirst no other process seems to have noticed yet, so that this one frees their locks
 */
export type SessionExitHandler = (sessions: readonly string[], isFirst: boolean) => Promise<void>
