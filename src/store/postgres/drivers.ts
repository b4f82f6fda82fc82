/** Connects to PostgreSQL by `pg` or postgres.js. Of a caller's pool only the settings are used; its connections are left to the caller. */

import { connect as connectSocket } from 'node:net'
import { URL } from 'node:url'
import { requireInstalled } from '../../util/installed.js'
import { StoreFailure } from '../store.js'
import type { Driver, Row, Session, SessionEvents } from './session.js'

export const CONNECT_MS = 5_000

interface PgClient {
  connect(): Promise<void>
  query(query: { text: string; values: unknown[]; name?: string }): Promise<{ rows: Row[] }>
  on(event: string, listener: (value: never) => void): unknown
  unref(): void
  end(): Promise<void>
  readonly connection: { readonly stream: { destroy(): void } }
  /** The server's process for this connection, as it was named at the beginning. */
  readonly processID: number | null
}
type PgClientClass = new (settings: object) => PgClient

/** A Pool of `pg`. */
export interface PgPool {
  readonly options: object
  readonly Client: PgClientClass
}

interface PostgresJs {
  readonly options: Readonly<Record<string, unknown>>
  unsafe(text: string, values: unknown[], options?: object): Promise<Row[]>
  end(options?: object): Promise<void>
}

/** How to connect with the settings of a caller's client. Undefined: it is of neither library. */
export function driverOf(client: unknown): Driver | undefined {
  const given = client as Partial<PgPool & PostgresJs> | null
  const isPostgresJs = typeof client === 'function' && typeof given?.unsafe === 'function' && typeof given.options === 'object'
  if (isPostgresJs) {
    let turn = 0
    const { host, port } = (given as PostgresJs).options as unknown as Address
    return {
      connect: (events) => connectPostgresJs(given as PostgresJs, turn++, events),
      where: host.map((one, i) => `${one}:${port[i]}`).join(),
    }
  }
  if (typeof given !== 'object' || given === null || typeof given.options !== 'object' || typeof given.Client !== 'function')
    return undefined
  const { Client, options } = given as PgPool
  const {
    connectionString,
    host = process.env.PGHOST ?? 'localhost',
    port = 5432,
  } = options as { connectionString?: string; host?: string; port?: number }
  return {
    connect: (events) => connectPg(Client, options, events),
    where: connectionString === undefined ? `${host}:${port}` : hostOf(connectionString),
  }
}

/** How to connect to an address by `pg`. Connecting rejects with a StoreFailure if that is not installed. */
export function driverFor(url: string): Driver {
  const connect = (events: SessionEvents) => {
    const { found, problem } = requireInstalled<{ Client: PgClientClass }>('pg')
    if (found === undefined) throw new StoreFailure('refused', 'locks in PostgreSQL need the package pg: npm install pg', problem)
    return connectPg(found.Client, { connectionString: url }, events)
  }
  return { connect, where: hostOf(url) }
}

function hostOf(url: string): string {
  return URL.canParse(url) ? new URL(url).host : 'its server'
}

async function connectPg(Client: PgClientClass, settings: object, events: SessionEvents): Promise<Session> {
  const client = new Client({ application_name: 'halocksmith', ...settings, connectionTimeoutMillis: CONNECT_MS, keepAlive: true })
  client.on('error', events.ended)
  client.on('end', () => events.ended(new Error('the connection was closed')))
  client.on('notification', ({ channel, payload = '' }: { channel: string; payload?: string }) => events.notified(channel, payload))
  const close = () => {
    client.end().catch(() => undefined)
    client.connection.stream.destroy()
  }
  await client.connect()
  client.unref()
  const { rows } = await client.query({ text: 'SELECT pg_backend_pid()::text AS pid', values: [] }).catch((error) => {
    // Otherwise each attempt to connect would leave a connection behind.
    close()
    throw error
  })
  // Behind a pooler each statement may use another connection, which does not know what was prepared on this one.
  const isDirect = rows[0]?.pid === `${client.processID}`
  const names = new Map<string, string>()
  const nameOf = (text: string): string => {
    const name = names.get(text) ?? `halocksmith ${names.size}`
    names.set(text, name)
    return name
  }
  const query = async (text: string, parameter: string) => {
    const values = text.includes('$1') ? [parameter] : []
    return (await client.query({ text, values, ...(isDirect && values.length > 0 && { name: nameOf(text) }) })).rows
  }
  let last: Promise<unknown> = Promise.resolve()
  return {
    isDirect,
    // One after the other, because pg deprecates sending a statement before the last one is answered.
    ask: (text, parameter) => {
      const asked = last.then(() => query(text, parameter))
      last = asked.catch(() => undefined)
      return asked
    },
    close,
  }
}

/** Makes a new instance with the settings of the caller's, so that the connection is ours alone. */
async function connectPostgresJs({ options }: PostgresJs, turn: number, events: SessionEvents): Promise<Session> {
  const { found, problem } = requireInstalled<(settings: object) => PostgresJs>('postgres')
  if (found === undefined) throw new StoreFailure('refused', 'the package postgres, of which the client is, can’t be found', problem)
  let isOpen = false
  const sql = found({
    ...options,
    ...{ max: 1, idle_timeout: null, max_lifetime: null, fetch_types: false, connect_timeout: CONNECT_MS / 1_000, onnotice: () => {} },
    transform: { undefined: undefined, column: {}, value: {}, row: {} },
    socket: options.socket ?? ((settings: Address) => openSocket(settings, turn)),
    onnotify: events.notified,
    onclose: () => isOpen && events.ended(new Error('the connection was closed')),
  })
  const session: Session = {
    isDirect: false,
    ask: (text, parameter) => sql.unsafe(text, text.includes('$1') ? [parameter] : [], { prepare: options.prepare === true }),
    close: () => {
      isOpen = false
      sql.end({ timeout: 0 }).catch(() => undefined)
    },
  }
  await session.ask('SELECT 1', '').catch((error) => {
    session.close()
    throw error
  })
  isOpen = true
  return session
}

interface Address {
  readonly host: readonly string[]
  readonly port: readonly number[]
  readonly path?: string
}

/** Connects like the library, but with a socket that does not keep the process alive. Several hosts are tried in turn. */
function openSocket({ host, port, path }: Address, turn: number): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const socket = path
      ? connectSocket(path)
      : connectSocket({
          host: host[turn % host.length] as string,
          port: port[turn % port.length] as number,
          keepAlive: true,
          noDelay: true,
        })
    socket.once('error', reject)
    socket.once('connect', () => {
      socket.removeListener('error', reject)
      resolve(socket.unref())
    })
  })
}
