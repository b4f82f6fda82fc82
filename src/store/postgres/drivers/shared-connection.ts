/** A connection that shares the application's postgres.js instance: statements use its pool, and notifications use `sql.listen`. */

import {
  type DriverConnection,
  type DriverConnectionEvents,
  type PostgresRow,
  type SqlParameters,
  serializeQueries,
  toValues,
} from './driver-connection.js'

const TEXT_OID = 25

interface PostgresJsSubscription {
  unlisten(): Promise<void>
}

type Result = PostgresRow[] & { readonly state?: { readonly pid: number } | null }
type RawResult = (Buffer | null)[][] & { readonly columns?: readonly { readonly name: string }[] | null }

/** The members of a postgres.js instance that are used here. */
export interface PostgresJsClient {
  readonly options: Readonly<Record<string, unknown>>
  unsafe(text: string, values: unknown[], options?: object): Promise<Result> & { raw(): Promise<RawResult> }
  /** A wrapper around an instance may lack it. */
  typed?(value: unknown, oid: number): unknown
  listen(channel: string, onNotify: (payload: string) => void, onListen: () => void): Promise<PostgresJsSubscription>
}

/** Declares the types of the parameters, which saves postgres.js 4 a round trip to ask the server for them. */
export function toTypedValues(sql: PostgresJsClient, text: string, parameters: SqlParameters): unknown[] {
  return toValues(text, parameters).map((value) => sql.typed?.(value, TEXT_OID) ?? value)
}

export function createSharedConnection(sql: PostgresJsClient, events: DriverConnectionEvents): DriverConnection {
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
    query: serializeQueries(async (text, parameters) =>
      toRows(await sql.unsafe(text, toTypedValues(sql, text, parameters), { prepare: sql.options.prepare === true }).raw()),
    ),
    channels: { listen, unlisten: async (channel) => unlisten(channel) },
    close: () => {
      for (const channel of [...subscriptions.keys()]) unlisten(channel)
    },
  }
}

/** Raw values bypass the application's `transform`, but column names do not. Ours are single words, so only their case can change. */
function toRows(result: RawResult): PostgresRow[] {
  const names = (result.columns ?? []).map(({ name }) => name.toLowerCase())
  return Array.from(result, (values) => Object.fromEntries(names.map((name, i) => [name, values[i]?.toString() ?? null])))
}
