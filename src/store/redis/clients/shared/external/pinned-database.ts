/**
 * Keeps the commands of a locksmith in one database. The program may select another one on its connection at any moment, and after a lost
 * connection, libraries may connect to yet another. So each script selects its database itself. That ends with the script, and does not
 * affect the program.
 */

import { createHash } from 'node:crypto'
import type { ClientError, NodeCommand } from '../../client.js'
import { isCommandDenied, toClientError } from '../library-errors.js'

/** The connections of a caller's client. */
export interface PinnedDatabaseHost {
  /** Sends a command over the connection that is used at present. Rejects with a {@link ClientError}. */
  readonly send: NodeCommand
  /** Sends a command over the caller's connection. Rejects with the library's error. */
  readonly sendExternal: NodeCommand
  /** The database of the caller's connection, as far as the library knows. Undefined: it does not say. */
  getSelectedDatabase(): number | undefined
}

/** A connection, as the server describes it. */
interface ConnectionInfo {
  /** Its id and address. The id alone may stand for somebody else on another server. */
  readonly id: string
  readonly database: number
}

interface PendingCommand {
  readonly args: readonly string[]
  resolve(reply: unknown): void
  reject(error: unknown): void
}

/**
 * A script that asks what is possible:
 *
 * - 2: scripts can select a database, and the server tells the database of a connection
 * - 1: scripts can select a database
 * - 0: they can't. Then the program can't either, and stays in the database of its login
 *
 * Since version 7, a script can ask what a user may do, without an entry in the server's log of refusals.
 */
const ABILITIES = `local may = redis.acl_check_cmd
if may and not may('SELECT', '0') or redis.pcall('SELECT', '0').err then return 0 end
return may and not may('CLIENT', 'INFO') and 1 or 2`
const HAS_ABILITIES = ['EVAL', ABILITIES, '0']
const UNKNOWN_SCRIPT = ['EVALSHA', '0'.repeat(40), '0']
/** Some proxies end the connection at an unknown command. After so many losses, don't ask the server any more, and believe the library. */
const MOST_HANG_UPS = 2

/** Scripts in place of the other commands that are used here. */
const AS_SCRIPT: Readonly<Record<string, string>> = {
  SCAN: "return redis.call('SCAN', unpack(ARGV))",
  TYPE: "return redis.call('TYPE', KEYS[1])",
}

/** See the top of this file. It asks nothing before the first `note()`, `find()` or `send()`. */
export class PinnedDatabase {
  /** A script that will be called by its hash. Without its text, each new process would be refused once, and send all of it. */
  expectedScript: string | undefined
  private isKnown = false
  /** The database. Undefined although `isKnown`: nobody can select another one, so nothing has to be done. */
  private database: number | undefined
  private abilities: number | undefined
  /** The caller's connection, as the server described it last. */
  private seen: ConnectionInfo | undefined
  /** The question that is under way. */
  private question: symbol | undefined
  /** How many questions are not answered yet, and how often the caller's connection was lost during one. */
  private open = 0
  private hangUps = 0
  /** Commands that wait until the database is known. */
  private waiting: PendingCommand[] = []
  /** The changed scripts, by the original text; and the SHA-1 of a changed script, by that of the original. */
  private readonly sources = new Map<string, string>()
  private readonly hashes = new Map<string, string>()

  constructor(private readonly premises: PinnedDatabaseHost) {}

  /** Notes which connection is the caller's. If nothing is answered there any more, the server can still tell its database. */
  identifyConnection(): void {
    if (this.isKnown || this.hangUps === MOST_HANG_UPS) return
    const { sendExternal: sendTheirs } = this.premises
    // Send it at once, without a promise before it: the program may be about to send a command that blocks the connection.
    const asked = sendTheirs(HAS_ABILITIES).then((reply) => (Number(reply) === 2 ? whereaboutsOf(sendTheirs) : undefined))
    this.counted(asked).then(
      (seen) => {
        this.seen = seen
      },
      () => {},
    )
  }

  /** Begins to find out the database, unless it is known: that of the connection that is used now. */
  startDetection(): void {
    if (this.isKnown || this.question !== undefined) return
    const question = Symbol('question')
    this.question = question
    this.counted(this.ask()).then(
      (database) => question === this.question && this.found(database),
      (error) => question === this.question && this.abortDetection(error),
    )
  }

  /** Carries out a command in that database. */
  send(args: readonly string[]): Promise<unknown> {
    if (this.isKnown) return this.carryOut(args)
    this.startDetection()
    return new Promise((resolve, reject) => this.waiting.push({ args, resolve, reject }))
  }

  /** The connection was lost, or another one is used from now on. */
  abortDetection(error: unknown): void {
    this.question = undefined
    for (const { reject } of this.waiting.splice(0)) reject(error)
  }

  /** The caller's connection was lost. Must be called before its requests are rejected. */
  onConnectionLost(): void {
    if (this.open > 0 && this.hangUps < MOST_HANG_UPS) this.hangUps += 1
  }

  /** The database for a connection that takes the place of the caller's. Undefined: not known. @param send over the new connection */
  async resolveDatabase(send: NodeCommand): Promise<number | undefined> {
    if (this.database !== undefined) return this.database
    const { seen, premises } = this
    const present = seen === undefined ? undefined : await entryOf(seen.id, send).catch(() => undefined)
    return present?.database ?? premises.getSelectedDatabase() ?? seen?.database
  }

  /** Changes a command so that it works in that database. */
  rewriteCommand(args: readonly string[]): readonly string[] {
    if (this.database === undefined) return args
    const [name = '', script = ''] = args
    if (name === 'EVALSHA' || name === 'EVAL') {
      // `args.with()` takes several times as long.
      const changed = args.slice()
      changed[1] = name === 'EVAL' ? this.placed(script) : (this.hashes.get(script) ?? script)
      return changed
    }
    const source = AS_SCRIPT[name]
    if (source === undefined) return args
    return ['EVAL', this.placed(source), name === 'TYPE' ? '1' : '0', ...args.slice(1)]
  }

  private carryOut(args: readonly string[]): Promise<unknown> {
    // The changed script is not known here, because it can't be made from a hash. So send a hash that no server knows. The server's refusal
    // then tells what to do, also if it does not accept EVALSHA at all.
    if (this.database !== undefined && args[0] === 'EVALSHA' && !this.hashes.has(args[1] ?? '')) return this.premises.send(UNKNOWN_SCRIPT)
    return this.premises.send(this.rewriteCommand(args))
  }

  private found(database: number | undefined): void {
    this.question = undefined
    this.isKnown = true
    this.database = database
    if (database !== undefined && this.expectedScript !== undefined) this.placed(this.expectedScript)
    // All in one go, to keep their order.
    for (const { args, resolve, reject } of this.waiting.splice(0)) this.carryOut(args).then(resolve, reject)
  }

  private async ask(): Promise<number | undefined> {
    const { send, getSelectedDatabase: selected } = this.premises
    if (this.hangUps === MOST_HANG_UPS) return selected()
    const abilities = await this.ableTo(send)
    if (abilities === 0) return undefined
    const present = abilities === 1 ? undefined : await whereaboutsOf(send)
    return present?.database ?? selected()
  }

  private counted<T>(asked: Promise<T>): Promise<T> {
    this.open += 1
    return asked.finally(() => {
      this.open -= 1
    })
  }

  private async ableTo(send: NodeCommand): Promise<number> {
    this.abilities ??= await send(HAS_ABILITIES).then(Number, (error) => {
      const plain = toClientError(error)
      // Other errors pass, for example while the server loads its data.
      if (plain.code !== 'REPLY' || (plain.replyCode !== 'ERR' && plain.replyCode !== 'NOPERM')) throw plain
      return 0
    })
    return this.abilities
  }

  private placed(source: string): string {
    const present = this.sources.get(source)
    if (present !== undefined) return present
    // On the first line of the script, because errors name lines.
    const placed = `redis.pcall('SELECT', '${this.database}') ${source}`
    this.sources.set(source, placed)
    this.hashes.set(sha1(source), sha1(placed))
    return placed
  }
}

/** Asks the server about the connection that `send` uses. Undefined: it does not tell. */
async function whereaboutsOf(send: NodeCommand): Promise<ConnectionInfo | undefined> {
  try {
    return whereaboutsIn(await send(['CLIENT', 'INFO']))
  } catch (error) {
    if (!isCommandDenied(toClientError(error))) throw error
  }
  // Before version 6.2.
  const id = await send(['CLIENT', 'ID']).catch(() => undefined)
  return id === undefined ? undefined : entryOf(String(id), send).catch(() => undefined)
}

/** Asks the server about any connection. Undefined: it has ended. */
async function entryOf(id: string, send: NodeCommand): Promise<ConnectionInfo | undefined> {
  const [number = ''] = id.split(' ')
  // Servers older than 6.2 only have the whole list.
  const list = await send(['CLIENT', 'LIST', 'ID', number]).catch(() => send(['CLIENT', 'LIST']))
  return whereaboutsIn(
    String(list)
      .split('\n')
      .find((line) => line.startsWith(`id=${id} `)),
  )
}

function whereaboutsIn(line: unknown): ConnectionInfo | undefined {
  const [, id, database] = /\bid=(\d+ addr=\S+) .* db=(\d+)/.exec(String(line)) ?? []
  return id === undefined ? undefined : { id, database: Number(database) }
}

function sha1(text: string): string {
  return createHash('sha1').update(text).digest('hex')
}
