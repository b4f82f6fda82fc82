/**
 * Sends commands, and makes sure that a reply answers its command. The driver does not: it takes the next message on the connection. A
 * client of our own is discarded after an error that may have left a reply unread. On the application's client, such an error can belong
 * to any operation, so each reply that we rely on must repeat the ID of its call.
 */

import { randomUUID } from 'node:crypto'
import { StoreFailure } from '../store.js'
import type { CommandRunner, Reply, Request } from './client.js'
import { DUPLICATE_KEY, PATH_NOT_VIABLE, RESULT_TOO_LARGE, STAGE_NOT_SUPPORTED, translateMongodbError } from './failures.js'
import type { PrimaryGate } from './primary-gate.js'

const FOREIGN_REPLY_TEXT =
  "the mongodb driver returned the reply to another command, so the application's own results may be wrong too. Create a new " +
  'MongoClient. Versions 6.11 to 6.21 and 7.0 to 7.7 do this after a timeout of timeoutMS: install mongodb 6.22, or 7.8 or later'

/** A write that waits for a lock keeps its connection and thread on the server, even after the client has given up. */
export const WRITE_TIMEOUT_MS = 4_000

/** The fields that a query without a projection needs. */
const RECORD_FIELDS = { version: 1, value: 1, reservedUntil: 1 }

export interface Call extends Request {
  /** Whether a reply can be the one to this command. Absent if nothing depends on the reply. */
  readonly isAnswer?: (reply: Reply) => boolean
  /** A command without an effect that the server refuses for the same reasons. Absent if the command itself has no effect. */
  readonly dryRun?: object
}

export interface Query {
  readonly filter: object
  readonly limit: number
  readonly sort?: object
  readonly projection?: object
  /** Further members of the command. */
  readonly options?: { readonly readConcern?: object; readonly hint?: object }
}

export interface Found<Document> {
  readonly documents: Document[]
  /** The limit that was applied. It is lower than the query's if the documents would not have fit into one reply. */
  readonly limit: number
  /** The server's time, if the reply has it. */
  readonly nowMs?: number
}

export interface Update {
  readonly q: { readonly _id: string }
  readonly u: object
  readonly upsert?: boolean
}

export class Commands {
  onForeignReply: ((message: string) => void) | undefined
  private hasServerRejectedFacet = false

  constructor(
    private readonly runner: CommandRunner,
    private readonly gate: PrimaryGate,
    private readonly label: string,
    private readonly collection: string,
  ) {}

  /** Automatic encryption rejects that stage, and so do some compatible servers. */
  get lacksFacet(): boolean {
    return this.runner.hasAutoEncryption === true || this.hasServerRejectedFacet
  }

  /** @throws StoreFailure */
  async run(call: Call): Promise<Reply> {
    const reply = await this.receiveAnswer(call).catch((failure) => this.confirmRefusal(failure, call))
    this.throwWriteError(reply)
    return reply
  }

  /** Its reply repeats nothing. Another `hello` on the same connection would describe the same server, but would have an older time. */
  hello(): Promise<Reply> {
    return this.run({ command: { hello: 1 }, isAnswer: (reply) => reply.maxWireVersion !== undefined })
  }

  /**
   * Reads the server's time with an ID, for a client whose reads cannot include it. `$collStats` returns a document even if the collection is
   * empty. Resolves to undefined for other clients, and if the server does not run that stage.
   */
  async readTime(): Promise<number | undefined> {
    if (!this.lacksFacet) return undefined

    const callId = randomUUID()
    const pipeline = [{ $collStats: {} }, { $project: { localTime: 1, callId: { $literal: callId } } }]
    const reply = await this.receiveAnswer({ command: { aggregate: this.collection, pipeline, cursor: {} } }).catch(() => undefined)
    if (reply === undefined || this.isEmpty(reply)) return undefined

    const stats = reply.cursor?.firstBatch?.[0]
    if (stats?.callId !== callId) throw this.reportForeignReply()
    return Number(stats.localTime)
  }

  /** Reads the documents that fit into one reply, and leaves no cursor open. */
  async find<Document>(query: Query): Promise<Found<Document>> {
    const { isShared } = this.runner
    if (isShared && !this.lacksFacet) return this.findWithCallId(query)

    const { options, ...members } = query
    const command = { find: this.collection, ...members, batchSize: query.limit, singleBatch: true, ...options }
    const { cursor } = await this.run(isShared ? this.addCallIdToDocuments(command) : { command })
    return { documents: cursor.firstBatch, limit: query.limit }
  }

  /** Runs statements that do not depend on each other, and resolves to the number of documents that they have matched or inserted. */
  async update(updates: readonly Update[], options: object): Promise<number> {
    const command = { update: this.collection, updates, ordered: false, ...options }
    if (!this.runner.isShared) return (await this.run({ command })).n

    // The server omits the messages of errors once there are many, so this statement comes first.
    const { statement, isAnswer } = createEcho(updates)
    const dryRun = { ...command, updates: [statement] }
    return (await this.run({ command: { ...command, updates: [statement, ...updates] }, isAnswer, dryRun })).n
  }

  /**
   * Runs statements in a transaction that is never committed. A transaction outlives its connection, so it must not depend on a second
   * command: a last statement fails, which makes the server abort it.
   */
  async updateAndAbort(updates: readonly Update[], transaction: object): Promise<Reply> {
    const { statement, isAnswer } = createEcho(updates)
    const command = { update: this.collection, updates: [...updates, statement], maxTimeMS: WRITE_TIMEOUT_MS }
    const reply = await this.run({ command, transaction, isAnswer })

    // The server stops at the first error. After an earlier one, some statements have not run.
    const [error] = reply.writeErrors
    if (error.index < updates.length) throw translateMongodbError(error, this.label)
    return reply
  }

  private get namespace(): string {
    return `${this.runner.databaseName}.${this.collection}`
  }

  private isEmpty({ cursor }: Reply): boolean {
    return cursor?.ns === this.namespace && cursor.firstBatch?.length === 0
  }

  /** For reads without `$facet`. An empty result has no ID, and names only its collection. */
  private addCallIdToDocuments(command: { readonly projection?: object }): Call {
    const callId = randomUUID()
    const projection = { ...(command.projection ?? RECORD_FIELDS), callId: { $literal: callId } }
    return {
      command: { ...command, projection },
      isAnswer: ({ cursor }) => cursor?.ns === this.namespace && cursor.firstBatch?.every((document: Reply) => document.callId === callId),
    }
  }

  /** `$facet` returns one document even if nothing matches, so an empty result has the ID too. */
  private async findWithCallId<Document>(query: Query, wasRejected = false): Promise<Found<Document>> {
    const { filter, limit, sort, projection, options } = query
    const callId = randomUUID()
    const pipeline = [
      { $match: filter },
      ...(sort === undefined ? [] : [{ $sort: sort }]),
      { $limit: limit },
      { $facet: { documents: [projection === undefined ? { $match: {} } : { $project: projection }] } },
      { $addFields: { callId, now: '$$NOW' } },
    ]
    const call: Call = {
      command: { aggregate: this.collection, pipeline, cursor: {}, ...options },
      isAnswer: (reply) => reply.cursor?.firstBatch?.[0]?.callId === callId || this.isEmpty(reply),
    }

    let reply: Reply
    try {
      reply = await this.receiveAnswer(call)
    } catch (error) {
      const failure = error as StoreFailure
      const isTooLarge = RESULT_TOO_LARGE.includes(Number(failure.replyCode))
      if (isTooLarge && limit > 1) return this.findWithCallId({ ...query, limit: Math.ceil(limit / 2) })
      if (!STAGE_NOT_SUPPORTED.includes(Number(failure.replyCode))) return this.confirmRefusal(failure, call)

      // The first rejection may be the reply to another command.
      if (!wasRejected) return this.findWithCallId(query, true)
      this.hasServerRejectedFacet = true
      return this.find(query)
    }

    const [result] = reply.cursor.firstBatch
    if (result !== undefined) return { documents: result.documents, limit, nowMs: Number(result.now) }

    // While the database does not exist, a router runs no pipeline. None of our other commands has an empty batch as its reply.
    const isRouter = (await this.hello()).msg === 'isdbgrid'
    if (!isRouter) throw this.reportForeignReply()
    return { documents: [], limit }
  }

  /** Resolves to the reply to the call. The errors with which it rejects have no ID. */
  private async receiveAnswer({ command, transaction, isAnswer }: Call): Promise<Reply> {
    let reply: Reply
    try {
      if (!this.gate.isOpen) await this.gate.wait()
      reply = await this.runner.run({ command, transaction })
    } catch (error) {
      throw translateMongodbError(error, this.label)
    }
    if (!this.runner.isShared || isAnswer === undefined || isAnswer(reply)) return reply

    // If the collection cannot be written at all, the statement with the ID gets that error instead of its own.
    this.throwWriteError(reply)
    throw this.reportForeignReply()
  }

  /**
   * A refusal says that the command had no effect, and ends waiting requests, but it may be the reply to another command. A true one is
   * permanent, so it counts only if it recurs. Any other failure leaves the command in doubt as it is.
   */
  private async confirmRefusal(failure: StoreFailure, call: Call): Promise<never> {
    const isRefusalOfServer = failure.kind === 'refused' && failure.replyCode !== ''
    const mayBeForeign = this.runner.isShared && call.isAnswer !== undefined
    if (!isRefusalOfServer || !mayBeForeign) throw failure

    try {
      await this.receiveAnswer({ ...call, command: call.dryRun ?? call.command })
    } catch (error) {
      const second = error as StoreFailure
      if (second.kind === 'unreachable' || second.replyCode === failure.replyCode) throw second
    }
    throw new StoreFailure('unreachable', failure.message, failure.cause)
  }

  /** Our statements are expected to fail with a duplicate key, or to repeat their ID. */
  private throwWriteError({ writeConcernError, writeErrors, n }: Reply): void {
    const error = writeConcernError ?? writeErrors?.find(({ code }: Reply) => code !== DUPLICATE_KEY && code !== PATH_NOT_VIABLE)
    if (error !== undefined) throw translateMongodbError(error, this.label, n > 0)
  }

  private reportForeignReply(): StoreFailure {
    const message = `${this.label}: ${FOREIGN_REPLY_TEXT}`
    this.onForeignReply?.(message)
    return new StoreFailure('unreachable', message)
  }
}

/**
 * The reply to an `update` repeats nothing but errors. This statement always fails, because a string cannot have a field, and its error
 * quotes the name of that field. It addresses a document of the batch, so that it involves no other shard.
 */
function createEcho([first]: readonly Update[]): { statement: object; isAnswer(reply: Reply): boolean } {
  const callId = randomUUID()
  return {
    statement: { q: { _id: first?.q._id ?? '' }, u: { $set: { [`_id.${callId}`]: 1 } }, upsert: true },
    isAnswer: ({ writeErrors }) => writeErrors?.some(({ errmsg }: Reply) => errmsg?.includes(callId)) === true,
  }
}
