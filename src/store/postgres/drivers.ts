/** Connects to PostgreSQL by `pg` or postgres.js. Of a caller's pool only the settings are used; its connections are left to the caller. */

import { connect as connectSocket, isIPv6 } from 'node:net'
import { optionalRequire } from '../../util/process/optional-require.js'
import { StoreFailure } from '../store.js'
import type { DriverConnection, DriverConnectionEvents, PostgresDriver, PostgresRow } from './driver-connection.js'
import { toLoginFailure } from './failures.js'
import { createSharedConnection, type PostgresJsClient } from './shared-connection.js'

export const CONNECT_TIMEOUT_MS = 5_000

interface PgClient {
  readonly host?: string
  readonly port?: number
  connect(callback: (error?: Error | null) => void): void
  query(query: { text: string; values: unknown[]; name?: string }): Promise<{ rows: PostgresRow[] }>
  on(event: string, listener: (value: never) => void): unknown
  /** Absent in old versions of `pg`. */
  unref?(): void
  end(): Promise<void>
  /** Absent in the client of `pg-native`. */
  readonly connection?: { readonly stream?: { readonly destroyed?: boolean; destroy(): void } }
  /** The server's process for this connection, as it was named at the beginning. */
  readonly processID: number | null
}
type PgClientClass = new (settings: object) => PgClient

/** A Pool of `pg`. */
export interface PgPool {
  readonly options: object
  readonly Client: PgClientClass
}

interface PostgresJs extends PostgresJsClient {
  end(options?: object): Promise<void>
}

/** How to connect with the settings of a caller's client. Undefined: it is of neither library. */
export function createDriverForClient(client: unknown): PostgresDriver | undefined {
  const given = client as Partial<PostgresJs> | null
  const isPostgresJs = typeof client === 'function' && typeof given?.unsafe === 'function' && typeof given.options === 'object'
  if (isPostgresJs) {
    let turn = 0
    const { host, port } = (given as PostgresJs).options as unknown as PostgresJsAddress
    const where = host.map((one, i) => `${one}:${port[i]}`).join()
    return { connect: (events) => connectPostgresJs(given as PostgresJs, where, turn++, events), address: where }
  }
  return isPgPool(client) ? pgDriver(() => client) : undefined
}

const MISSING_PG = {
  url: 'locks in PostgreSQL need the package pg: npm install pg. A bundle does not include it: there, pass a pg Pool or a postgres.js client as client instead of url',
  listenUrl: 'postgres.listenUrl needs the package pg: npm install pg. A bundle does not include it: there, pass a pg Pool as client',
}

/**
 * How to connect to a URL with `pg`. Connecting rejects with a StoreFailure if that can't be found.
 *
 * @param client the caller's client. If it is a Pool, it provides `pg`, so that a bundle need not look for the package
 */
export function createDriverForUrl(url: string, option: keyof typeof MISSING_PG = 'url', client?: unknown): PostgresDriver {
  return pgDriver(() => {
    const options = { connectionString: url }
    if (isPgPool(client)) return { Client: client.Client, options }
    const { loaded: found, error: problem } = optionalRequire<{ Client: PgClientClass }>('pg')
    if (found === undefined) throw new StoreFailure('refused', MISSING_PG[option], problem)
    return { Client: found.Client, options }
  })
}

function isPgPool(client: unknown): client is PgPool {
  const given = client as Partial<PgPool> | null
  return typeof given === 'object' && given !== null && typeof given.options === 'object' && typeof given.Client === 'function'
}

/** @param getPool called for each connection, because programs rotate passwords by changing the pool's options */
function pgDriver(getPool: () => PgPool): PostgresDriver {
  const driver = {
    // Known once `pg` has resolved it from the options, the URL and the environment.
    address: 'its server',
    connect: async (events: DriverConnectionEvents) => {
      const client = newPgClient(getPool(), driver.address)
      if (client.host !== undefined) driver.address = `${isIPv6(client.host) ? `[${client.host}]` : client.host}:${client.port}`
      return connectPg(client, driver.address, events)
    },
  }
  return driver
}

function newPgClient({ Client, options }: PgPool, where: string): PgClient {
  const descriptorsOf = Object.getOwnPropertyDescriptors
  // Copies descriptors, because the pool makes its password non-enumerable.
  const settings = Object.defineProperties(
    {},
    {
      ...descriptorsOf({ application_name: 'halocksmith' }),
      ...descriptorsOf(options),
      ...descriptorsOf({ connectionTimeoutMillis: CONNECT_TIMEOUT_MS, keepAlive: true }),
    },
  )
  try {
    return new Client(settings)
  } catch (error) {
    throw toLoginFailure(error, where)
  }
}

/** Connects with a callback, as the pool does: a subclass of Client need not return a promise. */
function logIn(client: PgClient, where: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error) => {
      // Errors of the server have a severity, and network errors destroy the socket. Any other error arose in the client.
      const isClientSide = !('severity' in Object(error)) && client.connection?.stream?.destroyed === false
      reject(isClientSide ? toLoginFailure(error, where) : error)
    }
    client.on('error', fail)
    client.connect((error) => (error ? fail(error) : resolve()))
  })
}

async function connectPg(client: PgClient, where: string, events: DriverConnectionEvents): Promise<DriverConnection> {
  client.on('error', events.onClosed)
  client.on('end', () => events.onClosed(new Error('the connection was closed')))
  client.on('notification', ({ channel, payload = '' }: { channel: string; payload?: string }) => events.onNotification(channel, payload))
  const close = () => {
    client.end().catch(() => undefined)
    client.connection?.stream?.destroy()
  }
  const open = async () => {
    await logIn(client, where)
    client.unref?.()
    return client.query({ text: 'SELECT pg_backend_pid()::text AS pid', values: [] })
  }
  const { rows } = await open().catch((error) => {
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
    query: (text, parameter) => {
      const asked = last.then(() => query(text, parameter))
      last = asked.catch(() => undefined)
      return asked
    },
    close,
  }
}

/** Codes of the errors with which postgres.js itself ends a login. */
const LOGIN_ERRORS = /^(SASL_|AUTH_|AUTHENTICATION_|CHANNEL_BINDING_)/

function loginFailure(error: NodeJS.ErrnoException | undefined, where: string): unknown {
  return LOGIN_ERRORS.test(error?.code ?? '') ? toLoginFailure(error, where) : error
}

/**
 * Makes a new instance with the settings of the caller's, so that the connection is ours alone. That takes the package, which an instance
 * does not lead to. Where it can't be found, as in a bundle, the caller's instance is shared.
 */
async function connectPostgresJs(
  client: PostgresJs,
  where: string,
  turn: number,
  events: DriverConnectionEvents,
): Promise<DriverConnection> {
  const { loaded: found } = optionalRequire<(settings: object) => PostgresJs>('postgres')
  if (found === undefined) {
    const shared = createSharedConnection(client, events)
    await shared.query('SELECT 1', '').catch((error) => {
      throw loginFailure(error, where)
    })
    return shared
  }
  const { options } = client
  let isOpen = false
  let failLogin: (failure: StoreFailure) => void
  const loginFailed = new Promise<never>((_, reject) => {
    failLogin = reject
  })
  // Version 3 leaves an error of such a function unhandled, so it must not get one. Closing the session ends its login.
  const reportingErrors = (credential: unknown) => {
    if (typeof credential !== 'function') return credential
    return () =>
      new Promise((resolve) => void (async () => credential())().then(resolve, (error) => failLogin(toLoginFailure(error, where))))
  }
  const sql = found({
    ...options,
    user: reportingErrors(options.user),
    pass: reportingErrors(options.pass),
    ...{
      max: 1,
      idle_timeout: null,
      max_lifetime: null,
      fetch_types: false,
      connect_timeout: CONNECT_TIMEOUT_MS / 1_000,
      onnotice: () => {},
    },
    transform: { undefined, column: {}, value: {}, row: {} },
    socket: options.socket ?? ((settings: PostgresJsAddress) => openSocket(settings, turn)),
    onnotify: events.onNotification,
    onclose: () => isOpen && events.onClosed(new Error('the connection was closed')),
  })
  const session: DriverConnection = {
    isDirect: false,
    query: (text, parameter) => sql.unsafe(text, text.includes('$1') ? [parameter] : [], { prepare: options.prepare === true }),
    close: () => {
      isOpen = false
      sql.end({ timeout: 0 }).catch(() => undefined)
    },
  }
  await Promise.race([session.query('SELECT 1', ''), loginFailed]).catch((error) => {
    session.close()
    throw loginFailure(error, where)
  })
  isOpen = true
  return session
}

interface PostgresJsAddress {
  readonly host: readonly string[]
  readonly port: readonly number[]
  readonly path?: string
}

/** Connects like the library, but with a socket that does not keep the process alive. Several hosts are tried in turn. */
function openSocket({ host, port, path }: PostgresJsAddress, turn: number): Promise<unknown> {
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
