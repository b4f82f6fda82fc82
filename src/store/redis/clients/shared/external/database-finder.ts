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

/** The application's connection. */
export interface DatabaseSource {
  readonly isUp: boolean
  /** Whether the library begins each connection with a command without a key, such as HELLO. twemproxy would have closed it then. */
  readonly hasKeylessHandshake: boolean
  /** The database according to the library, if it exposes one. */
  readonly selectedDatabase: number | undefined
  command(args: readonly string[]): Promise<unknown>
}

/** A connection as described by CLIENT INFO or CLIENT LIST. */
interface ConnectionInfo {
  /** The client ID and address. On another server, the ID alone could belong to a different client. */
  readonly id: string
  readonly database: number
}

/** Tells what the user may do. Since Redis 7, `acl_check_cmd` checks a permission without adding an entry to the ACL log. */
const RIGHTS_SCRIPT = `local may = redis.acl_check_cmd
if may and not may('SELECT', '0') then return 'no select' end
if redis.pcall('SELECT', '1').err then return 'no search' end
return may and not may('CLIENT', 'INFO') and 'no info' or 'all'`

/** Returns the only database whose first keys are those of the current one, or nothing. */
const COMPARE_SCRIPT = `local keys, found = cjson.encode(redis.call('SCAN', '0')), {}
for database = 0, math.huge do
  if redis.pcall('SELECT', database).err then return #found == 1 and found[1] end
  if cjson.encode(redis.call('SCAN', '0')) == keys then found[#found + 1] = database end
end`

/** Writes a key, and returns the database in which it can be deleted. */
const MARK_SCRIPT = `redis.call('HSET', KEYS[1], 'mark', '')
for database = 0, math.huge do
  redis.call('SELECT', database)
  if redis.call('HDEL', KEYS[1], 'mark') == 1 then return database end
end`

/** After this time without an answer, the application's connection counts as blocked. */
const ANSWER_TIMEOUT_MS = 250
/** The pause after a foreign reply. The application may have opened a transaction, and each question would become part of it. */
const FOREIGN_REPLY_PAUSE_MS = 1_000
const BLOCKED =
  'the client is blocked, so its database is unknown. Request a lock before its first blocking command, or block another client'

export class DatabaseFinder {
  private database: number | undefined
  private question: Promise<void> | undefined
  /** Why the application's connection has failed to answer. */
  private failure: ClientError | undefined
  private identity: ConnectionInfo | undefined
  private keyPrefix = ''
  private notBeforeMs = Number.NEGATIVE_INFINITY
  /** With the reply to another command, the locks could end up in the wrong database. */
  private readonly sendExternal: NodeCommand

  constructor(private readonly source: DatabaseSource) {
    this.sendExternal = withOrderCheck((args) => source.command(args))
  }

  /** @param keyPrefix the beginning of the keys that the user may write */
  prepare(keyPrefix = ''): void {
    this.keyPrefix = keyPrefix
    this.identifyConnection()
  }

  /** Records the ID of the application's connection, so that the server can report its database even after it has been blocked. */
  identifyConnection(): void {
    this.identity = undefined
    if (this.database !== undefined || !this.source.isUp || !this.source.hasKeylessHandshake) return
    const identify = async (): Promise<void> => {
      if ((await getRights(this.sendExternal)) === 'all') this.identity = await getConnectionInfo(this.sendExternal)
    }
    identify().catch((error) => this.recordFailure(error))
  }

  /** Asks the application's connection while ours is still being opened, if that cannot close it. */
  startAsking(): void {
    if (this.source.hasKeylessHandshake) runOutsideContext(() => this.ask())
  }

  /**
   * @param sendOwn sends over our own connection, which has shown that a command without a key is harmless
   * @throws {ClientError} if the database is not known yet
   */
  async find(sendOwn: NodeCommand): Promise<number> {
    this.ask()
    if (this.question !== undefined && this.database === undefined) await waitAtMost(ANSWER_TIMEOUT_MS, systemClock, this.question)
    const listed = this.database ?? (await this.findInClientList(sendOwn))
    // The answer may have arrived meanwhile.
    this.database ??= listed
    if (this.database === undefined) throw this.failure ?? new ClientError('CONNECTION', BLOCKED)
    return this.database
  }

  private ask(): void {
    if (this.database !== undefined || this.question !== undefined || systemClock.now() < this.notBeforeMs) return
    this.failure = undefined
    this.question = this.askConnection().then(
      (database) => {
        this.database ??= database
      },
      (error) => {
        this.recordFailure(error)
        this.question = undefined
      },
    )
  }

  private recordFailure(error: unknown): void {
    const { code, message, replyCode } = toClientError(error)
    this.failure = new ClientError(code, `the client's database is unknown: ${message}`, replyCode)
    if (error instanceof ForeignReplyError) this.notBeforeMs = systemClock.now() + FOREIGN_REPLY_PAUSE_MS
  }

  private async askConnection(): Promise<number> {
    const send = this.sendExternal
    const rights = this.identity === undefined ? await getRights(send) : 'all'
    const info = rights === 'all' || rights === 'no search' ? await getConnectionInfo(send) : undefined
    // Like 3.5.3, rely on the library if the server does not tell. Otherwise the two versions could lock in different databases.
    const database = info?.database ?? this.source.selectedDatabase
    if (database !== undefined || rights === 'no select' || rights === 'no search') return database ?? 0

    const compared = await send(['EVAL', COMPARE_SCRIPT, '0']).catch(ignoreRefusal)
    return Number(compared ?? (await send(['EVAL', MARK_SCRIPT, '1', `${this.keyPrefix}database:${createCallId()}`])))
  }

  private async findInClientList(send: NodeCommand): Promise<number | undefined> {
    if ((await getRights(send)) === 'no select') return this.source.selectedDatabase ?? 0

    const ownId = await send(['CLIENT', 'ID']).catch(ignoreRefusal)
    const connections = await listConnections(send)
    if (connections.length === 0) return undefined
    const others = connections.filter(({ id }) => !id.startsWith(`${ownId} `))
    const { identity, source } = this
    // If the server has lost the connection, the library will restore the database that it knows of.
    if (identity !== undefined) return others.find(({ id }) => id === identity.id)?.database ?? source.selectedDatabase ?? identity.database

    // It could be any connection, or one that the server has lost, so all of them and the library must agree.
    const [database, ...otherDatabases] = new Set(others.map((other) => other.database))
    const isUnanimous = otherDatabases.length === 0 && (source.selectedDatabase ?? database) === database
    return isUnanimous ? database : undefined
  }
}

async function getRights(send: NodeCommand): Promise<unknown> {
  return (await send(['EVAL', RIGHTS_SCRIPT, '0']).catch(ignoreRefusal)) ?? 'no search'
}

/** Describes the connection that `send` uses. Returns undefined if the server does not provide the information. */
async function getConnectionInfo(send: NodeCommand): Promise<ConnectionInfo | undefined> {
  const info = await send(['CLIENT', 'INFO']).catch(ignoreRefusal)
  if (info !== undefined) return parseConnections(info)[0]
  // CLIENT INFO requires Redis 6.2.
  const clientId = await send(['CLIENT', 'ID']).catch(ignoreRefusal)
  return clientId === undefined ? undefined : (await listConnections(send)).find(({ id }) => id.startsWith(`${clientId} `))
}

async function listConnections(send: NodeCommand): Promise<ConnectionInfo[]> {
  return parseConnections(await send(['CLIENT', 'LIST']).catch(ignoreRefusal))
}

function parseConnections(reply: unknown): ConnectionInfo[] {
  const matches = String(reply).matchAll(/^(?:txt:)?id=(\d+ addr=\S+) .* db=(\d+)/gm)
  return Array.from(matches, ([, id = '', database]) => ({ id, database: Number(database) }))
}

/** A rejection handler for a command that the user or the server may lack. Other errors are transient, such as LOADING. */
function ignoreRefusal(error: unknown): undefined {
  const { replyCode, message } = toClientError(error)
  const isRefusal = replyCode === 'NOPERM' || (replyCode === 'ERR' && !isProxyOutage(message))
  if (!isRefusal) throw error
  return undefined
}
