/**
 * Finds the database that the application's connection has selected at the first request. The result is final, and a lock in the wrong
 * database would exclude nobody. No library notices every SELECT, so the server is asked if the user may do that.
 */

import { runOutsideContext } from '../../../../../util/async/context.js'
import { waitAtMost } from '../../../../../util/async/timeout.js'
import { systemClock } from '../../../../../util/time/clock.js'
import { ClientError, type NodeCommand } from '../../client.js'
import { createCallId, ForeignReplyError, withOrderCheck } from '../call-id.js'
import { isProxyOutage, toClientError } from '../library-errors.js'
import type { ExternalServerClient } from './external-server-client.js'

/** The application's connection. */
type DatabaseSource = Pick<ExternalServerClient, 'hasKeylessHandshake' | 'selectedDatabase' | 'mayMisreportServer' | 'command'>

/** Tells what the user may do. Since Redis 7, `acl_check_cmd` checks a permission without adding an entry to the ACL log. */
const RIGHTS_SCRIPT = `local may = redis.acl_check_cmd
if may and not may('SELECT', '0') then return 'no select' end
if redis.pcall('SELECT', '1').err then return 'no search' end
return may and not may('CLIENT', 'INFO') and 'no info' or 'all'`

/** Ends the searches on a server that accepts any number. */
const MAX_DATABASE = 9_999

/** MOVE of a key that does not exist writes nothing, but fails if its target is the current database. */
const MOVE_SCRIPT = `if redis.acl_check_cmd and not redis.acl_check_cmd('MOVE', KEYS[1], '0') then return false end
for database = 0, ${MAX_DATABASE} do
  local reply = redis.pcall('MOVE', KEYS[1], database)
  if reply ~= 0 then return string.find(reply.err, 'are the same', 1, true) and database end
end`

/** Returns the only database whose first keys are those of the current one, or nothing. */
const COMPARE_SCRIPT = `local keys, found = cjson.encode(redis.call('SCAN', '0')), {}
for database = 0, ${MAX_DATABASE} do
  if redis.pcall('SELECT', database).err then return #found == 1 and found[1] end
  if cjson.encode(redis.call('SCAN', '0')) == keys then found[#found + 1] = database end
end`

/** Writes a key, and returns the database in which it can be deleted. */
const MARK_SCRIPT = `redis.call('HSET', KEYS[1], 'mark', '')
for database = 0, ${MAX_DATABASE} do
  redis.call('SELECT', database)
  if redis.call('HDEL', KEYS[1], 'mark') == 1 then return database end
end
return redis.error_reply('ERR its number is above ${MAX_DATABASE}')`

/** After this time without an answer, the application's connection counts as blocked. */
const ANSWER_TIMEOUT_MS = 3_000
/** The minimum pause after a foreign reply, for a user who may not list the connections. */
const FOREIGN_REPLY_PAUSE_MS = 1_000
const BLOCKED =
  'the client is blocked, so its database is unknown. Request a lock before its first blocking command, or block another client'
const OTHER_SERVER =
  'the client is connected to another server than its options name. Do not share a socket object between clients, or pass a url to duplicate()'

/** A transaction that lasts this long may be that of another program. */
const MAX_PAUSE_MS = 30_000

interface Pause {
  readonly sinceMs: number
  /** The connections that have been in a transaction at each listing. One of them may be the application's. */
  suspectIds?: readonly string[]
}

export class DatabaseFinder {
  /** The beginning of the keys that the user may write. */
  keyPrefix = ''
  private database: number | undefined
  private question: Promise<void> | undefined
  /** Why the application's connection has failed to answer. */
  private failure: ClientError | undefined
  /** Set after a foreign reply. The application may have opened a transaction, and each question would become part of it. */
  private pause: Pause | undefined
  /** The ID of the application's server, until our connection has reached it too. */
  private runId: string | undefined

  constructor(private readonly source: DatabaseSource) {}

  /** Asks the application's connection while ours is still being opened, if that cannot close it. */
  startLookup(): void {
    if (this.source.hasKeylessHandshake) runOutsideContext(() => this.ensureLookup())
  }

  /**
   * Only the application's connection can answer: a SELECT may be waiting behind its blocking command.
   *
   * @param sendOwn sends over our own connection, which has shown that a command without a key is harmless
   * @throws {ClientError} if the database is not known yet
   */
  async find(sendOwn: NodeCommand): Promise<number> {
    if (this.pause !== undefined && !(await mayBeInTransaction(sendOwn, this.pause))) this.pause = undefined
    this.ensureLookup()
    if (this.question !== undefined && this.database === undefined) await waitAtMost(ANSWER_TIMEOUT_MS, systemClock, this.question)
    const { database, runId } = this
    if (database === undefined) throw this.failure ?? new ClientError('CONNECTION', BLOCKED)

    if (runId !== undefined && runId !== ((await getRunId(sendOwn)) ?? runId)) {
      // The server may also have restarted in between, so the next attempt asks again.
      this.database = undefined
      this.question = undefined
      throw new ClientError('CONNECTION', OTHER_SERVER)
    }
    this.runId = undefined
    return database
  }

  private ensureLookup(): void {
    if (this.question !== undefined || this.pause !== undefined) return
    this.failure = undefined
    this.question = this.queryServer().then(
      (answers) => {
        this.database = answers[0]
        this.runId = answers[1]
      },
      (error) => {
        const { code, message, replyCode } = toClientError(error)
        this.failure = new ClientError(code, `the client's database is unknown: ${message}`, replyCode)
        this.question = undefined
        if (error instanceof ForeignReplyError) this.pause = { sinceMs: systemClock.now() }
      },
    )
  }

  /** The first command is sent alone. In an open transaction, one that the user may not run would abort it. */
  private async queryServer(): Promise<[database: number, runId: string | undefined]> {
    // With the reply to another command, the locks could end up in the wrong database.
    const send = withOrderCheck((args) => this.source.command(args))
    const rights = (await send(['EVAL', RIGHTS_SCRIPT, '0']).catch(ignoreRefusal)) ?? 'no search'
    return Promise.all([this.queryDatabase(send, rights), this.source.mayMisreportServer ? getRunId(send) : undefined])
  }

  private async queryDatabase(send: NodeCommand, rights: unknown): Promise<number> {
    if (rights === 'no select') return 0
    const reported = rights === 'no info' ? undefined : await getReportedDatabase(send)
    if (reported !== undefined) return reported
    if (rights === 'no search') return this.source.selectedDatabase ?? 0

    // From here on, rely on the library exactly where 3.5.3 does. Otherwise the two versions could lock in different databases.
    const { hasKeylessHandshake, selectedDatabase } = this.source
    if (hasKeylessHandshake && selectedDatabase !== undefined) return selectedDatabase
    const key = `${this.keyPrefix}database:${createCallId()}`
    const moved = await send(['EVAL', MOVE_SCRIPT, '1', key]).catch(ignoreRefusal)
    const known = moved ?? selectedDatabase ?? (await send(['EVAL', COMPARE_SCRIPT, '0']).catch(ignoreRefusal))
    return Number(known ?? (await send(['EVAL', MARK_SCRIPT, '1', key])))
  }
}

/** Whether a connection that has sent a command since the pause began is still in a transaction. The server counts idle time in whole seconds. */
async function mayBeInTransaction(send: NodeCommand, pause: Pause): Promise<boolean> {
  const pausedMs = systemClock.now() - pause.sinceMs
  if (pausedMs < FOREIGN_REPLY_PAUSE_MS) return true
  const list = String(await send(['CLIENT', 'LIST']).catch(ignoreRefusal))
  const open = [...list.matchAll(/^id=(\d+) .* idle=(\d+) flags=\w*x/gm)].filter(
    ([, , idleSeconds]) => Number(idleSeconds) <= pausedMs / 1_000 + 2,
  )
  pause.suspectIds = open.map(([, id = '']) => id).filter((id) => pause.suspectIds?.includes(id) ?? true)
  return pause.suspectIds.length > 0 && pausedMs < MAX_PAUSE_MS
}

async function getRunId(send: NodeCommand): Promise<string | undefined> {
  return /^run_id:(\w+)/m.exec(String(await send(['INFO', 'server']).catch(ignoreRefusal)))?.[1]
}

/** Returns the database of the connection that `send` uses, unless the server does not tell. */
async function getReportedDatabase(send: NodeCommand): Promise<number | undefined> {
  let info = await send(['CLIENT', 'INFO']).catch(ignoreRefusal)
  // CLIENT INFO requires Redis 6.2.
  const id = info === undefined ? await send(['CLIENT', 'ID']).catch(ignoreRefusal) : undefined
  if (id !== undefined) {
    const lines = String(await send(['CLIENT', 'LIST']).catch(ignoreRefusal)).split('\n')
    info = lines.find((line) => line.startsWith(`id=${id} `))
  }
  const database = /\bid=\d+ addr=.* db=(\d+)/.exec(String(info))?.[1]
  return database === undefined ? undefined : Number(database)
}

/** A rejection handler for a command that the user or the server may lack. Other errors are transient, such as LOADING. */
function ignoreRefusal(error: unknown): undefined {
  const { replyCode, message } = toClientError(error)
  const isRefusal = replyCode === 'NOPERM' || (replyCode === 'ERR' && !isProxyOutage(message))
  if (!isRefusal) throw error
  return undefined
}
