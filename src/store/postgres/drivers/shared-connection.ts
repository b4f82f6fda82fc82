/**
 * A connection that shares the application's postgres.js instance: statements use its pool, and notifications use `sql.listen`.
 *
 * The driver pairs replies with queries by their order, and a fault in any query of the application can shift them. So a reply counts only
 * if it repeats the ID of its request.
 */

import { randomUUID } from 'node:crypto'
import { markUnconfirmed } from '../failures.js'
import {
  type DriverConnection,
  type DriverConnectionEvents,
  type PostgresRow,
  type SqlParameters,
  serializeQueries,
  toValues,
} from './driver-connection.js'
import { addRequestId } from './request-id.js'

const TEXT_OID = 25
/** Quoted text, or a placeholder with its number. */
const PLACEHOLDERS = /'[^']*'|"[^"]*"|\$(\d+)/g

export const FOREIGN_REPLY_MESSAGE =
  "postgres.js returned the reply to another query, so the application's own queries may receive wrong rows too. Install postgres 3.4.11 or later, and create a new postgres.js instance and a new locksmith"

interface PostgresJsSubscription {
  unlisten(): Promise<void>
}

type Result = PostgresRow[] & { readonly state?: { readonly pid: number } | null }
type RawRow = readonly (Buffer | null)[]

interface RawQuery {
  /** Set when the query is given to a connection that has logged in. */
  readonly state?: object | null
  /** Unlike the result, this also provides the rows that precede an error. */
  forEach(onRow: (row: RawRow) => void): Promise<{ readonly command?: string | null }>
}

/** The members of a postgres.js instance that are used here. */
export interface PostgresJsClient {
  readonly options: Readonly<Record<string, unknown>>
  unsafe(text: string, values: unknown[], options?: object): Promise<Result> & { raw(): RawQuery }
  /** A wrapper around an instance may lack it. */
  typed?(value: unknown, oid: number): unknown
  listen(channel: string, onNotify: (payload: string) => void, onListen: () => void): Promise<PostgresJsSubscription>
}

/** Declares the types of the parameters, which saves postgres.js 4 a round trip to ask the server for them. */
export function toTypedValues(sql: PostgresJsClient, text: string, parameters: SqlParameters): unknown[] {
  return toValues(text, parameters).map((value) => sql.typed?.(value, TEXT_OID) ?? value)
}

const parametersWithErrorId = new WeakSet<object>()

/** Asks a shared connection to send the statement with these parameters so that its error has the ID of the request too. */
export function requireErrorId(parameters: SqlParameters): void {
  parametersWithErrorId.add(Object(parameters))
}

export function createSharedConnection(
  sql: PostgresJsClient,
  events: DriverConnectionEvents,
  onForeignReply: () => void,
): DriverConnection {
  const subscriptions = new Map<string, Promise<PostgresJsSubscription>>()

  const subscribe = (channel: string): Promise<PostgresJsSubscription> => {
    let listenCount = 0
    const onListen = () => {
      // postgres.js reconnects by itself, but notifications may have been missed.
      if (++listenCount > 1 && subscriptions.has(channel)) events.onClosed(new Error('the connection was closed'))
    }
    return sql.listen(channel, (payload) => events.onNotification(channel, payload), onListen)
  }
  const listen = async (channel: string): Promise<void> => {
    const subscription = subscriptions.get(channel) ?? subscribe(channel)
    subscriptions.set(channel, subscription)
    await subscription.catch((error) => {
      subscriptions.delete(channel)
      throw error
    })
  }
  /** Does not wait for the server, because the application may have ended the instance. */
  const unlisten = (channel: string): void => {
    const unsubscribed = subscriptions.get(channel)?.then((subscription) => subscription.unlisten())
    unsubscribed?.catch(() => undefined)
    subscriptions.delete(channel)
  }

  return {
    isDirect: false,
    query: serializeQueries((text, parameters) => runChecked(sql, text, parameters, onForeignReply)),
    channels: { listen, unlisten: async (channel) => unlisten(channel) },
    close: () => {
      for (const channel of [...subscriptions.keys()]) unlisten(channel)
    },
  }
}

/** Rejects as for a lost connection if the reply is to another query, because the statement may have been executed. */
async function runChecked(
  sql: PostgresJsClient,
  text: string,
  parameters: SqlParameters,
  onForeignReply: () => void,
): Promise<PostgresRow[]> {
  const id = randomUUID()
  const values = toValues(text, parameters)
  // A first parameter would cost postgres.js 3 a round trip to describe the statement. Any other statement must keep its text to stay prepared.
  const hasParameters = values.length > 0
  const textWithId = addRequestId(text, hasParameters ? `$${values.length + 1}` : `'${id}'`)
  const allValues = hasParameters ? [...values, id] : []
  // The server sends no row of a write that fails, but it does send those of an earlier statement in the same query.
  const needsErrorId = textWithId !== undefined && parametersWithErrorId.has(Object(parameters))
  const request = needsErrorId
    ? sql.unsafe(`SELECT '${id}'; ${inlineValues(textWithId, allValues)}`, [], { simple: true, prepare: false })
    : sql.unsafe(textWithId ?? text, toTypedValues(sql, text, allValues), { prepare: sql.options.prepare === true })

  // Raw values bypass the application's `transform`.
  const received: (string | undefined)[] = []
  const query = request.raw()
  const reply = await query
    .forEach((row) => void received.push(row[0]?.toString()))
    .then(
      ({ command }) => ({ command }),
      (error: unknown) => ({ error }),
    )

  const [receivedId, ...rows] = received
  const hasFailed = 'error' in reply
  if (receivedId === id) {
    if (hasFailed) throw reply.error
    return rows.slice(needsErrorId ? 1 : 0).map((row) => JSON.parse(row as string))
  }

  // The `DO` blocks that create and probe the table have no result.
  const isBlock = textWithId === undefined
  if (received.length === 0) {
    if (hasFailed && !isDecodingError(reply.error, query)) throw markUnconfirmed(reply.error)
    if (!hasFailed && isBlock && reply.command === 'DO') return []
  }

  onForeignReply()
  throw new Error(FOREIGN_REPLY_MESSAGE)
}

/**
 * A query with several statements cannot have parameters. Base64 needs no escaping, and a character that the database cannot represent
 * then fails its own statement instead of the whole query.
 */
function inlineValues(text: string, values: readonly (string | null)[]): string {
  return text.replace(PLACEHOLDERS, (token, number?: string) => {
    if (number === undefined) return token
    const value = values[Number(number) - 1]
    return typeof value === 'string' ? `convert_from(decode('${Buffer.from(value).toString('base64')}', 'base64'), 'UTF8')` : 'NULL'
  })
}

/** Whether the driver has failed to read a reply, which happens if it does not have the columns that the query expects. */
function isDecodingError(error: unknown, { state }: RawQuery): boolean {
  const { name } = Object(error) as { name?: string }
  return Boolean(state) && (name === 'TypeError' || name === 'RangeError')
}
