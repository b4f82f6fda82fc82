/** The queries on the `names` and `sessions` tables. All of them must run in a write transaction. */

import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { type LockDocument, MARKER_SEARCH_LENGTH } from '../../engine/documents/backend.js'
import { joinDocument, splitDocument } from '../../engine/documents/state-codec.js'
import type { SqliteConnection, SqliteStatement } from '../driver.js'

/** How many names are listed per transaction. Listing blocks both other writers and this process's event loop. */
const LIST_PAGE_SIZE = 250
/** How many expired rows {@link Tables.prune} deletes at a time. */
const PRUNE_BATCH_SIZE = 4
const MAX_CACHED_DOCUMENTS = 1_000

const STATEMENTS = {
  get: 'SELECT state FROM names WHERE name = ?',
  put: 'INSERT OR REPLACE INTO names VALUES (?, ?, ?)',
  remove: 'DELETE FROM names WHERE name = ?',
  prune: `DELETE FROM names WHERE name IN (SELECT name FROM names WHERE ends_ms < ? LIMIT ${PRUNE_BATCH_SIZE})`,
  // x'' means no upper bound: SQLite sorts every BLOB after every TEXT value.
  listPage: `SELECT name, state FROM names WHERE name >= ? AND name < coalesce(?, x'') AND (instr(substr(state, 1, ${MARKER_SEARCH_LENGTH}), ?) > 0 OR instr(state, char(10)) > 0)`,
  nextPageStart: `SELECT name FROM names WHERE name >= ? ORDER BY name LIMIT 1 OFFSET ${LIST_PAGE_SIZE}`,
  getProcess: 'SELECT process FROM sessions WHERE session = ?',
  listProcesses: 'SELECT DISTINCT process FROM sessions LIMIT ?',
  listProcessSessions: 'SELECT session FROM sessions WHERE process = ?',
  insertSession: 'INSERT OR REPLACE INTO sessions VALUES (?, ?)',
  deleteSession: 'DELETE FROM sessions WHERE session = ?',
  deleteProcessSessions: 'DELETE FROM sessions WHERE process = ?',
} as const

interface DocumentRow {
  readonly name: string
  readonly state: string
}

/** Caches what an uncontended lock reads again and again. The cache is valid until another connection writes, or a rollback. */
export class Tables {
  private readonly prepared: Partial<Record<keyof typeof STATEMENTS, SqliteStatement>> = {}
  /** The documents that this connection wrote last, by key. */
  private readonly written = new BoundedMap<string, LockDocument>(MAX_CACHED_DOCUMENTS)
  /** The process id of each session that has been looked up and exists. */
  private readonly processes = new Map<string, string>()

  constructor(private readonly db: SqliteConnection) {}

  /** Prepares a statement at its first use, because other processes wait meanwhile. */
  private sql(name: keyof typeof STATEMENTS): SqliteStatement {
    return (this.prepared[name] ??= this.db.prepare(STATEMENTS[name]))
  }

  clearCache(): void {
    this.written.clear()
    this.processes.clear()
  }

  getDocument(key: string): LockDocument | undefined {
    const written = this.written.get(key)
    const row = written === undefined ? (this.sql('get').get(key) as DocumentRow | undefined) : undefined
    return row === undefined ? written : splitDocument(row.state)
  }

  /** @param expiresAtMs when the document may be pruned, or null for never */
  putDocument(key: string, document: LockDocument, expiresAtMs: number | null): void {
    this.sql('put').run(key, joinDocument(document), expiresAtMs)
    this.written.set(key, document)
  }

  deleteDocument(key: string): void {
    this.sql('remove').run(key)
    this.written.delete(key)
  }

  /** Deletes a few expired documents, and returns whether there were any. */
  prune(nowMs: number): boolean {
    const hasPruned = this.sql('prune').run(nowMs).changes > 0
    if (hasPruned) this.written.clear()
    return hasPruned
  }

  /** Returns the matching documents (see `DocumentBackend.list`) of the page that begins at a key, and the first key of the next page. */
  listPage(start: string, marker: string): { rows: { name: string; document: LockDocument }[]; next: string | undefined } {
    const next = (this.sql('nextPageStart').get(start) as { name: string } | undefined)?.name
    const rows = this.sql('listPage').all(start, next ?? null, marker) as DocumentRow[]
    return { rows: rows.map(({ name, state }) => ({ name, document: splitDocument(state) })), next }
  }

  /** Returns the id of a session's process, or undefined if the session has ended. */
  getProcess(session: string): string | undefined {
    const cached = this.processes.get(session)
    if (cached !== undefined) return cached
    const process = (this.sql('getProcess').get(session) as { process: string } | undefined)?.process
    if (process !== undefined) this.processes.set(session, process)
    return process
  }

  listProcesses(maxCount: number): string[] {
    return (this.sql('listProcesses').all(maxCount) as { process: string }[]).map(({ process }) => process)
  }

  listSessions(process: string): string[] {
    return (this.sql('listProcessSessions').all(process) as { session: string }[]).map(({ session }) => session)
  }

  insertSession(session: string, process: string): void {
    this.sql('insertSession').run(session, process)
    this.processes.delete(session)
  }

  deleteSession(session: string): void {
    this.sql('deleteSession').run(session)
    this.processes.delete(session)
  }

  deleteProcessSessions(process: string): void {
    this.sql('deleteProcessSessions').run(process)
    this.processes.clear()
  }
}
