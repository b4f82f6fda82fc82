/**
 * Pins a locksmith's commands to one Redis database on a connection that it shares with the application. The application may SELECT another
 * database at any time, and a library may reconnect to yet another. Each script therefore starts with its own SELECT, which lasts only
 * until the script ends and does not affect the application.
 */

import { hash } from 'node:crypto'
import { ClientError, type NodeCommand } from '../../client.js'
import { isAtMostOnce, markAtMostOnce } from '../at-most-once.js'
import { rethrowIfForeign, withOrderCheck } from '../call-id.js'
import { isCommandDenied, isProxyOutage, toClientError } from '../library-errors.js'
import { probeDatabase } from './database-probe.js'
import { isKeyless, type KeylessCommands } from './keyless-commands.js'

/** Which SELECT commands a library reports: only those of its `select()` method, or none. */
export type SelectTracking = 'method' | 'none'

/** The adapter whose commands are pinned. */
export interface PinnedDatabaseHost {
  /** Sends a command over the current connection, external or fallback. Rejects with a {@link ClientError}. */
  readonly send: NodeCommand
  /** Sends a command over the external connection. Rejects with the library's error. */
  readonly sendExternal: NodeCommand
  /** The database of the external connection according to the library, if the library exposes it. */
  getSelectedDatabase(): number | undefined
  /** If absent, the database that the library reports is used without a check. */
  getSelectTracking?(): SelectTracking
  /** The detection needs commands without a key. Absent if the library cannot connect through a proxy that closes the connection on them. */
  readonly keyless?: KeylessCommands
}

/**
 * The database to pin, or undefined if no other can be selected. If the detection is `postponed`, the waiting commands without a key run in
 * the current database, and the next command starts another.
 */
type DetectionResult = number | undefined | 'postponed'

/** A connection as described by CLIENT INFO or CLIENT LIST. */
interface ConnectionInfo {
  /** The client id and address. On another server, the id alone could belong to a different client. */
  readonly id: string
  readonly database: number
}

/**
 * A script that returns the level of support:
 *
 * - 2: scripts can SELECT, and the server reports a connection's database
 * - 1: scripts can SELECT
 * - 0: scripts cannot SELECT. The application then cannot either, and stays in its initial database
 *
 * Since Redis 7, `acl_check_cmd` checks a permission without adding an entry to the ACL log.
 */
const SUPPORT_SCRIPT = `local may = redis.acl_check_cmd
if may and not may('SELECT', '0') or redis.pcall('SELECT', '0').err then return 0 end
return may and not may('CLIENT', 'INFO') and 1 or 2`
const SUPPORT_QUERY = ['EVAL', SUPPORT_SCRIPT, '0']
const UNKNOWN_SCRIPT = ['EVALSHA', '0'.repeat(40), '0']
/** Some proxies disconnect on an unknown command. After this many disconnects during detection, rely on the library instead. */
const MAX_DISCONNECTS = 2

/** Script equivalents of the other commands that the store sends. */
const COMMAND_SCRIPTS: Readonly<Record<string, string>> = {
  SCAN: "return redis.call('SCAN', unpack(ARGV))",
  TYPE: "return redis.call('TYPE', KEYS[1])",
}

/** Sends nothing before the first call of `identifyConnection()`, `startDetection()` or `send()`. */
export class PinnedDatabase {
  /** The script that will be called with EVALSHA. Without its source, each new process would get NOSCRIPT once and send the script. */
  expectedScript: string | undefined
  private isDetected = false
  /** The pinned database. Stays undefined after detection if no other database can be selected, so that commands need no rewriting. */
  private database: number | undefined
  private supportLevel: number | undefined
  /** The server's latest description of the external connection. */
  private externalInfo: ConnectionInfo | undefined
  /** Identifies the detection in progress. */
  private detection: symbol | undefined
  /** The number of detection queries in flight, and how often the external connection was lost during one. */
  private queriesInFlight = 0
  private disconnects = 0
  /** Commands that wait for the detection. */
  private waiting: { readonly args: readonly string[]; resolve(reply: unknown): void; reject(error: unknown): void }[] = []
  /** Rewritten scripts by original source, and their SHA-1 hashes by original hash. */
  private readonly sources = new Map<string, string>()
  private readonly hashes = new Map<string, string>()

  constructor(private readonly host: PinnedDatabaseHost) {}

  /** Whether a command without a key might close the connection. */
  private get mayBeBehindProxy(): boolean {
    return this.host.keyless !== undefined && this.host.keyless.knownOutcome !== 'answered'
  }

  /** Records the id of the external connection, so that the server can report its database even after the connection stops responding. */
  identifyConnection(): void {
    if (this.isDetected || this.disconnects === MAX_DISCONNECTS) return
    if (this.mayBeBehindProxy) {
      void this.host.keyless?.getOutcome().then((outcome) => outcome === 'answered' && this.identifyConnection())
      return
    }

    const sendExternal = withOrderCheck(this.host.sendExternal)
    // Send synchronously: the application may be about to send a blocking command.
    const query = sendExternal(SUPPORT_QUERY).then((reply) => (Number(reply) === 2 ? getConnectionInfo(sendExternal) : undefined))
    this.trackQuery(query).then(
      (info) => {
        this.externalInfo = info
      },
      () => {},
    )
  }

  /**
   * Starts detecting the database of the current connection, unless it is already known.
   *
   * @param substituteKey is used if the detection needs a key. Without it, or if it fails, the detection waits for the key of a command
   */
  startDetection(substituteKey?: string): void {
    if (!this.mayBeBehindProxy) this.detect(undefined)
    else if (substituteKey !== undefined) this.detect(substituteKey, true)
  }

  send(args: readonly string[]): Promise<unknown> {
    if (this.isDetected) return this.sendPinned(args)
    const key = isKeyless(args) ? undefined : args[3]
    const needsDatabase = key !== undefined || args[0] === 'SCAN'
    if (needsDatabase) {
      this.detect(key)
    } else {
      this.startDetection()
    }
    // A command that needs no database waits only to keep its order.
    if (this.detection === undefined) return this.sendPinned(args)
    return new Promise((resolve, reject) => this.waiting.push({ args, resolve, reject }))
  }

  /** Called when the connection is lost or replaced. Rejects the waiting commands. */
  abortDetection(error: unknown): void {
    this.detection = undefined
    for (const { reject } of this.waiting.splice(0)) reject(error)
  }

  /** Called when the external connection is lost. Must be called before its requests are rejected. */
  onConnectionLost(): void {
    if (this.queriesInFlight > 0 && this.disconnects < MAX_DISCONNECTS) this.disconnects += 1
    // The next connection may lead to a proxy.
    if (this.isDetected) this.supportLevel = undefined
  }

  /**
   * Returns the database that a fallback connection should select, if known.
   *
   * @param send sends over the fallback connection
   * @throws ClientError if the external connection may be blocked in another database
   */
  async resolveDatabase(send: NodeCommand): Promise<number | undefined> {
    if (this.database !== undefined) return this.database
    const { externalInfo, host } = this
    const info = externalInfo === undefined ? undefined : await findConnection(externalInfo.id, send).catch(() => undefined)
    const database = info?.database ?? host.getSelectedDatabase() ?? externalInfo?.database
    if (externalInfo === undefined && !this.isDetected && (await this.mayBeBlockedOutside(database ?? 0, send))) {
      throw new ClientError('CONNECTION', "the database of the client's connection is unknown")
    }
    return database
  }

  /** Rewrites a command so that it runs in the pinned database. */
  rewriteCommand(args: readonly string[]): readonly string[] {
    if (this.database === undefined) return args
    const [name = '', script = ''] = args
    if (name === 'EVALSHA' || name === 'EVAL') {
      // `args.with()` takes several times as long.
      const rewritten = args.slice()
      rewritten[1] = name === 'EVAL' ? this.rewriteScript(script) : (this.hashes.get(script) ?? script)
      if (isAtMostOnce(args)) markAtMostOnce(rewritten)
      return rewritten
    }
    const source = COMMAND_SCRIPTS[name]
    if (source === undefined) return args
    return ['EVAL', this.rewriteScript(source), name === 'TYPE' ? '1' : '0', ...args.slice(1)]
  }

  /** An external connection that the application has blocked before it was identified could be any of the blocked ones. */
  private async mayBeBlockedOutside(database: number, send: NodeCommand): Promise<boolean> {
    const tracking = this.host.getSelectTracking?.()
    if (tracking === undefined) return false

    const list = String(await send(['CLIENT', 'LIST']).catch(() => ''))
    const blockedDatabases = [...list.matchAll(/ flags=[a-zA-Z]*b.* db=(\d+)/g)].map((match) => Number(match[1]))
    const isReportPlausible = tracking === 'method' && blockedDatabases.includes(database)
    return !isReportPlausible && blockedDatabases.some((other) => other !== database)
  }

  private sendPinned(args: readonly string[]): Promise<unknown> {
    const { keyless } = this.host
    if (keyless === undefined || !isKeyless(args)) return this.sendRewritten(args)
    return keyless.sendIfHarmless(args, (harmless) => this.sendRewritten(harmless))
  }

  private sendRewritten(args: readonly string[]): Promise<unknown> {
    // The rewritten script cannot be derived from a hash. Send a hash that no server knows instead: the error reply tells the caller how
    // to proceed, even if the server does not accept EVALSHA at all.
    if (this.database !== undefined && args[0] === 'EVALSHA' && !this.hashes.has(args[1] ?? '')) return this.host.send(UNKNOWN_SCRIPT)
    const isUnverifiedScan = this.database !== undefined && args[0] === 'SCAN' && !this.supportLevel
    return isUnverifiedScan ? this.sendUnverifiedScan(args) : this.host.send(this.rewriteCommand(args))
  }

  /**
   * Envoy takes the first argument of the SCAN script for a key, and would return the keys of one server as if they were all. It refuses the
   * support query, which has no argument. No database can be selected then, so the plain command is right.
   */
  private async sendUnverifiedScan(args: readonly string[]): Promise<unknown> {
    const send = withOrderCheck(this.host.send)
    // The script is sent synchronously, so that the caller's order check follows it.
    const [supportLevel, reply] = await Promise.all([this.getSupportLevel(send), this.host.send(this.rewriteCommand(args))])
    return supportLevel === 0 ? send(args) : reply
  }

  private detect(key: string | undefined, isOptional = false): void {
    if (this.isDetected || this.detection !== undefined) return
    const detection = Symbol('detection')
    this.detection = detection
    this.trackQuery(this.detectDatabase(key)).then(
      (database) => detection === this.detection && this.onDetected(database),
      (error) => detection === this.detection && (isOptional ? this.onDetected('postponed') : this.abortDetection(error)),
    )
  }

  private onDetected(database: DetectionResult): void {
    this.detection = undefined
    if (database !== 'postponed') {
      this.isDetected = true
      this.database = database
    }
    if (this.database !== undefined && this.expectedScript !== undefined) this.rewriteScript(this.expectedScript)
    // Send all commands synchronously to preserve their order.
    for (const { args, resolve, reject } of this.waiting.splice(0)) {
      // If a script waits for the next detection, so must the WAIT behind it, which would otherwise not cover its write.
      const needsDetection = database === 'postponed' && (!isKeyless(args) || this.detection !== undefined)
      const reply = needsDetection ? this.send(args) : this.sendPinned(args)
      reply.then(resolve, reject)
    }
  }

  /** @param key the key of the command that needs the database, if it has one */
  private async detectDatabase(key: string | undefined): Promise<DetectionResult> {
    const { keyless } = this.host
    if (keyless === undefined || !this.mayBeBehindProxy) return this.queryServer()

    const probed = key === undefined ? 'unknown' : await probeDatabase(this.host.send, key)
    if (probed === 'fixed') return undefined
    if (probed !== 'unknown') return probed

    const outcome = await keyless.getOutcome()
    // Such a proxy does not forward SELECT either.
    if (outcome === 'closed') return undefined
    // A listing can do without the result. A lock cannot, even if the question might close the connection.
    if (outcome === 'unknown' && key === undefined) return 'postponed'
    return this.queryServer()
  }

  /** Uses commands without a key. */
  private async queryServer(): Promise<number | undefined> {
    const { getSelectedDatabase } = this.host
    if (this.disconnects === MAX_DISCONNECTS) return getSelectedDatabase()

    // With the reply to another command, the locks could end up in the wrong database.
    const send = withOrderCheck(this.host.send)
    const supportLevel = await this.getSupportLevel(send)
    if (supportLevel === 0) return undefined
    const info = supportLevel === 1 ? undefined : await getConnectionInfo(send)
    return info?.database ?? getSelectedDatabase()
  }

  private trackQuery<T>(query: Promise<T>): Promise<T> {
    this.queriesInFlight += 1
    return query.finally(() => {
      this.queriesInFlight -= 1
    })
  }

  private async getSupportLevel(send: NodeCommand): Promise<number> {
    this.supportLevel ??= await send(SUPPORT_QUERY).then(Number, (error) => {
      const clientError = toClientError(error)
      // Other errors are transient, such as LOADING.
      const isRefusal = clientError.replyCode === 'NOPERM' || (clientError.replyCode === 'ERR' && !isProxyOutage(clientError.message))
      if (clientError.code !== 'REPLY' || !isRefusal) throw clientError
      return 0
    })
    return this.supportLevel
  }

  private rewriteScript(source: string): string {
    const cached = this.sources.get(source)
    if (cached !== undefined) return cached
    // Insert no newline, so that line numbers in script errors stay correct.
    const rewritten = `redis.pcall('SELECT', '${this.database}') ${source}`
    this.sources.set(source, rewritten)
    this.hashes.set(hash('sha1', source), hash('sha1', rewritten))
    return rewritten
  }
}

/** Queries the server about the connection that `send` uses. Returns undefined if the server does not provide the information. */
async function getConnectionInfo(send: NodeCommand): Promise<ConnectionInfo | undefined> {
  try {
    return parseConnectionInfo(await send(['CLIENT', 'INFO']))
  } catch (error) {
    if (!isCommandDenied(toClientError(error))) throw error
  }
  // CLIENT INFO requires Redis 6.2.
  const id = await send(['CLIENT', 'ID']).catch(rethrowIfForeign)
  return id === undefined ? undefined : findConnection(String(id), send).catch(rethrowIfForeign)
}

/** Looks up a connection in CLIENT LIST. Returns undefined if the connection is closed. */
async function findConnection(id: string, send: NodeCommand): Promise<ConnectionInfo | undefined> {
  const [clientId = ''] = id.split(' ')
  // The ID filter requires Redis 6.2.
  const list = await send(['CLIENT', 'LIST', 'ID', clientId]).catch(() => send(['CLIENT', 'LIST']))
  const lines = String(list).split('\n')
  return parseConnectionInfo(lines.find((line) => line.startsWith(`id=${id} `)))
}

function parseConnectionInfo(line: unknown): ConnectionInfo | undefined {
  const [, id, database] = /\bid=(\d+ addr=\S+) .* db=(\d+)/.exec(String(line)) ?? []
  return id === undefined ? undefined : { id, database: Number(database) }
}
