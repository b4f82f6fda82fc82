/** Connects to PostgreSQL with `pg` or postgres.js. Given the application's pool, it copies the settings and opens its own connections. */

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
  /** The pid of the server's backend process, as reported during connection startup. */
  readonly processID: number | null
}
type PgClientClass = new (settings: object) => PgClient

/** The members of a `pg` Pool that are used here. */
export interface PgPool {
  readonly options: object
  readonly Client: PgClientClass
}

interface PostgresJs extends PostgresJsClient {
  end(options?: object): Promise<void>
}

/** Returns a driver that connects with the settings of the application's client, or undefined if the client is of neither library. */
export function createDriverForClient(client: unknown): PostgresDriver | undefined {
  const candidate = client as Partial<PostgresJs> | null
  const isPostgresJs = typeof client === 'function' && typeof candidate?.unsafe === 'function' && typeof candidate.options === 'object'
  if (isPostgresJs) {
    let attempt = 0
    const { host, port } = (candidate as PostgresJs).options as unknown as PostgresJsAddress
    const address = host.map((hostname, i) => `${hostname}:${port[i]}`).join()
    return { connect: (events) => connectPostgresJs(candidate as PostgresJs, address, attempt++, events), address }
  }
  return isPgPool(client) ? createPgDriver(() => client) : undefined
}

const MISSING_PG = {
  url: 'the PostgreSQL store requires the "pg" package. Run "npm install pg". Bundles do not include it: in a bundle, pass a pg Pool or a postgres.js instance as client instead of url',
  listenUrl:
    'postgres.listenUrl requires the "pg" package. Run "npm install pg". Bundles do not include it: in a bundle, pass a pg Pool as client',
}

/**
 * Returns a driver that connects to a URL with `pg`. Connecting rejects with a StoreFailure if the package cannot be loaded.
 *
 * @param client the application's client. A Pool provides the `pg` Client class, so that a bundle does not have to resolve the package
 */
export function createDriverForUrl(url: string, option: keyof typeof MISSING_PG = 'url', client?: unknown): PostgresDriver {
  return createPgDriver(() => {
    const options = { connectionString: url }
    if (isPgPool(client)) return { Client: client.Client, options }
    const { loaded, error } = optionalRequire<{ Client: PgClientClass }>('pg')
    if (loaded === undefined) throw new StoreFailure('refused', MISSING_PG[option], error)
    return { Client: loaded.Client, options }
  })
}

function isPgPool(client: unknown): client is PgPool {
  const candidate = client as Partial<PgPool> | null
  return typeof candidate === 'object' && typeof candidate?.options === 'object' && typeof candidate.Client === 'function'
}

/** @param getPool called for each connection, because applications rotate passwords by changing the pool's options */
function createPgDriver(getPool: () => PgPool): PostgresDriver {
  const driver = {
    // Known once `pg` has resolved it from the options, the URL and the environment.
    address: 'the configured address',
    connect: async (events: DriverConnectionEvents) => {
      const client = createPgClient(getPool(), driver.address)
      if (client.host !== undefined) driver.address = `${isIPv6(client.host) ? `[${client.host}]` : client.host}:${client.port}`
      return connectPg(client, driver.address, events)
    },
  }
  return driver
}

function createPgClient({ Client, options }: PgPool, address: string): PgClient {
  const getDescriptors = Object.getOwnPropertyDescriptors
  // Copies descriptors, because the pool makes its password non-enumerable.
  const descriptors = {
    ...getDescriptors({ application_name: 'halocksmith' }),
    ...getDescriptors(options),
    ...getDescriptors({ connectionTimeoutMillis: CONNECT_TIMEOUT_MS, keepAlive: true }),
  }
  try {
    return new Client(Object.defineProperties({}, descriptors))
  } catch (error) {
    throw toLoginFailure(error, address)
  }
}

/** Connects with a callback, as the pool does: a subclass of Client need not return a promise. */
function logIn(client: PgClient, address: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error) => {
      // Server errors have a severity, and network errors destroy the socket. Any other error originated in the client.
      const isClientSide = !('severity' in Object(error)) && client.connection?.stream?.destroyed === false
      reject(isClientSide ? toLoginFailure(error, address) : error)
    }
    client.on('error', fail)
    client.connect((error) => (error ? fail(error) : resolve()))
  })
}

async function connectPg(client: PgClient, address: string, events: DriverConnectionEvents): Promise<DriverConnection> {
  client.on('error', events.onClosed)
  client.on('end', () => events.onClosed(new Error('the connection was closed')))
  client.on('notification', ({ channel, payload = '' }: { channel: string; payload?: string }) => events.onNotification(channel, payload))
  const close = () => {
    client.end().catch(() => undefined)
    client.connection?.stream?.destroy()
  }
  const open = async () => {
    await logIn(client, address)
    client.unref?.()
    return client.query({ text: 'SELECT pg_backend_pid()::text AS pid', values: [] })
  }
  const { rows } = await open().catch((error) => {
    // Otherwise each failed attempt would leak a connection.
    close()
    throw error
  })
  // Prepared statements need a direct connection: behind a pooler, each statement may run on a different server connection.
  const isDirect = rows[0]?.pid === `${client.processID}`
  const statementNames = new Map<string, string>()
  const getStatementName = (text: string): string => {
    const name = statementNames.get(text) ?? `halocksmith ${statementNames.size}`
    statementNames.set(text, name)
    return name
  }
  const query = async (text: string, parameter: string) => {
    const values = text.includes('$1') ? [parameter] : []
    return (await client.query({ text, values, ...(isDirect && values.length > 0 && { name: getStatementName(text) }) })).rows
  }
  let previous: Promise<unknown> = Promise.resolve()
  return {
    isDirect,
    // Statements are serialized, because `pg` deprecates calling query() while another query is in flight.
    query: (text, parameter) => {
      const result = previous.then(() => query(text, parameter))
      previous = result.catch(() => undefined)
      return result
    },
    close,
  }
}

/** Error codes with which postgres.js itself aborts authentication. */
const LOGIN_ERRORS = /^(SASL_|AUTH_|AUTHENTICATION_|CHANNEL_BINDING_)/

function translateLoginError(error: NodeJS.ErrnoException | undefined, address: string): unknown {
  return LOGIN_ERRORS.test(error?.code ?? '') ? toLoginFailure(error, address) : error
}

/**
 * Creates a new postgres.js instance with the settings of the application's, to get a dedicated connection. That requires the package,
 * which is not reachable from an instance. If it cannot be loaded, as in a bundle, the application's instance is shared instead.
 */
async function connectPostgresJs(
  client: PostgresJs,
  address: string,
  attempt: number,
  events: DriverConnectionEvents,
): Promise<DriverConnection> {
  const { loaded: createClient } = optionalRequire<(settings: object) => PostgresJs>('postgres')
  if (createClient === undefined) {
    const shared = createSharedConnection(client, events)
    await shared.query('SELECT 1', '').catch((error) => {
      throw translateLoginError(error, address)
    })
    return shared
  }
  const { options } = client
  let isOpen = false
  let failLogin: (failure: StoreFailure) => void
  const loginFailed = new Promise<never>((_, reject) => {
    failLogin = reject
  })
  // postgres.js 3 turns an error from a credential function into an unhandled rejection, so it is intercepted. Closing aborts the login.
  const interceptErrors = (credential: unknown) => {
    if (typeof credential !== 'function') return credential
    return () =>
      new Promise((resolve) => void (async () => credential())().then(resolve, (error) => failLogin(toLoginFailure(error, address))))
  }
  const sql = createClient({
    ...options,
    user: interceptErrors(options.user),
    pass: interceptErrors(options.pass),
    max: 1,
    idle_timeout: null,
    max_lifetime: null,
    fetch_types: false,
    connect_timeout: CONNECT_TIMEOUT_MS / 1_000,
    onnotice: () => {},
    transform: { undefined, column: {}, value: {}, row: {} },
    socket: options.socket ?? ((settings: PostgresJsAddress) => openSocket(settings, attempt)),
    onnotify: events.onNotification,
    onclose: () => isOpen && events.onClosed(new Error('the connection was closed')),
  })
  const connection: DriverConnection = {
    isDirect: false,
    query: (text, parameter) => sql.unsafe(text, text.includes('$1') ? [parameter] : [], { prepare: options.prepare === true }),
    close: () => {
      isOpen = false
      sql.end({ timeout: 0 }).catch(() => undefined)
    },
  }
  await Promise.race([connection.query('SELECT 1', ''), loginFailed]).catch((error) => {
    connection.close()
    throw translateLoginError(error, address)
  })
  isOpen = true
  return connection
}

interface PostgresJsAddress {
  readonly host: readonly string[]
  readonly port: readonly number[]
  readonly path?: string
}

/** Connects like postgres.js does, but with an unreferenced socket. Successive attempts rotate through the hosts. */
function openSocket({ host, port, path }: PostgresJsAddress, attempt: number): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const target = { host: host[attempt % host.length] as string, port: port[attempt % port.length] as number }
    const socket = path ? connectSocket(path) : connectSocket({ ...target, keepAlive: true, noDelay: true })
    socket.once('error', reject)
    socket.once('connect', () => {
      socket.removeListener('error', reject)
      resolve(socket.unref())
    })
  })
}
