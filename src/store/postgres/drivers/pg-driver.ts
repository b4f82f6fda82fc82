/** Connects with `pg`. Given the application's pool, it opens connections as the pool would, but outside of it. */

import { randomUUID } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { StoreFailure } from '../../store.js'
import { findLoopbackIdentity, setTlsIdentity } from '../../tls-identity.js'
import { toLoginFailure } from '../failures.js'
import { CONNECT_TIMEOUT_MS, type ConnectAttempt, withConnectTimeout } from './connect-timeout.js'
import {
  BACKEND_PID_SQL,
  type DriverConnection,
  NO_OP_SQL,
  type PostgresDriver,
  type PostgresRow,
  type SqlParameters,
  serializeQueries,
  toValues,
} from './driver-connection.js'

/** Replaces the default of `pg`, which is to wait indefinitely. It is the default of postgres.js. */
const POOL_TIMEOUT_MS = 30_000
/** The events of `pg`'s connection for the messages with which a server asks for the password. */
const PASSWORD_REQUESTS = ['authenticationCleartextPassword', 'authenticationMD5Password', 'authenticationSASL']

interface PgStream {
  readonly destroyed?: boolean
  destroy(): void
  unref?(): void
  cork?(): void
  uncork?(): void
  on(event: 'error', listener: () => void): unknown
}

interface PgClient {
  readonly host?: string
  readonly port?: number
  readonly database?: string
  connect(callback: (error?: Error | null) => void): void
  query(query: { text: string; values: unknown[]; name?: string }): Promise<{ rows: PostgresRow[] }>
  on(event: string, listener: (value: never) => void): unknown
  end(): Promise<void>
  /** Absent in the client of `pg-native`. A custom stream need not be a socket. */
  readonly connection?: {
    on?(event: string, listener: () => void): unknown
    parse?(statement: { text: string }, hasMore: boolean): void
    readonly parsedStatements?: Readonly<Record<string, string>>
    readonly stream?: PgStream
  }
  /** The pid of the server's backend process, as reported during connection startup. */
  readonly processID: number | null
}

interface PgOptions {
  readonly connectionString?: string | undefined
  readonly connectionTimeoutMillis?: number | undefined
  /** Command-line options for the server. */
  readonly options?: string | undefined
  readonly ssl?: unknown
  readonly stream?: unknown
  readonly onConnect?: ((client: PgClient) => unknown) | undefined
  readonly verify?: ((client: PgClient, callback: (error?: unknown) => void) => void) | undefined
}

/** The members of a `pg` Pool that are used here. */
export interface PgPool {
  readonly options: PgOptions
  readonly Client: new (settings: object) => PgClient
  listenerCount?(event: 'connect'): number
  emit?(event: 'connect' | 'remove', client: PgClient): unknown
}

export function isPgPool(client: unknown): client is PgPool {
  const candidate = client as Partial<PgPool> | null
  return typeof candidate === 'object' && typeof candidate?.options === 'object' && typeof candidate.Client === 'function'
}

/**
 * @param getPool called for each connection, because applications rotate passwords by changing the pool's options
 * @param source the option that supplied the settings
 */
export function createPgDriver(getPool: () => PgPool, source: 'client' | 'url' = 'client'): PostgresDriver {
  const defaultTimeoutMs = source === 'url' ? CONNECT_TIMEOUT_MS : POOL_TIMEOUT_MS
  const attempt = async (
    withHooks: boolean,
    tlsName: string | undefined,
    ...args: Parameters<ConnectAttempt>
  ): ReturnType<ConnectAttempt> => {
    const [events, signal] = args
    const pool = getPool()
    const client = createClient(pool, driver.address)
    if (client.host !== undefined) driver.address = formatAddress(client.host, client.port)
    driver.database = client.database

    // Older versions of `pg` must be told which name to check in the server's certificate. A pool has no option that asks for this check,
    // so with a pool, the store accepts the certificates that the application's connections do.
    if (source === 'url') setTlsIdentity(client.connection?.stream, client.host, tlsName)
    forwardEvents(client, events)
    signal.addEventListener('abort', () => {
      client.end().catch(() => undefined)
      client.connection?.stream?.destroy()
    })

    const isBroken = watchStream(client)
    try {
      await logIn(client, driver.address, isBroken)
    } catch (error) {
      // If the certificate is for another name of the loopback address, one more attempt expects that name.
      const mayTryOtherName = source === 'url' && tlsName === undefined
      const name = mayTryOtherName ? findLoopbackIdentity(error, client.host) : undefined
      if (name === undefined || signal.aborted) throw error
      client.connection?.stream?.destroy()
      return attempt(withHooks, name, ...args)
    }

    if (withHooks) await runHooks(pool, client, driver.address, isBroken)
    const { rows } = await client.query({ text: BACKEND_PID_SQL, values: [] })
    client.connection?.stream?.unref?.()
    // A pooler reports a pid of its own at startup, which differs from that of the server's backend.
    const isDirect = rows[0]?.pid === `${client.processID}`
    return { isDirect, ...createQueryMethods(client, isDirect) }
  }

  const createConnect = (withHooks: boolean) =>
    withConnectTimeout(attempt.bind(undefined, withHooks, undefined), () => getTimeoutMs(getPool().options) || defaultTimeoutMs)
  const driver = {
    // Known once `pg` has resolved them from the options, the URL and the environment.
    address: 'the configured address',
    database: undefined as string | undefined,
    connect: createConnect(true),
    getConnectWithoutHooks: () => (hasHooks(getPool()) ? createConnect(false) : undefined),
  }
  return driver
}

function formatAddress(host: string, port: number | undefined): string {
  return isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`
}

function forwardEvents(client: PgClient, events: Parameters<ConnectAttempt>[0]): void {
  client.on('error', events.onClosed)
  client.on('end', () => events.onClosed(new Error('the connection was closed')))
  client.on('notification', ({ channel, payload = '' }: { channel: string; payload?: string }) => events.onNotification(channel, payload))
  for (const request of PASSWORD_REQUESTS) client.connection?.on?.(request, () => events.onPasswordRequest?.())
  client.connection?.on?.('authenticationOk', () => events.onAuthenticated?.())
}

/** Returns 0 or NaN if none is set. `connect_timeout` is the parameter of libpq, which `pg` itself ignores. */
function getTimeoutMs({ connectionTimeoutMillis, connectionString = '' }: PgOptions): number {
  return Number(connectionTimeoutMillis) || 1_000 * Number(/[?&]connect_timeout=(\d+)/.exec(connectionString)?.[1])
}

function createClient({ Client, options }: PgPool, address: string): PgClient {
  const getDescriptors = Object.getOwnPropertyDescriptors
  // Copies descriptors, because the pool makes its password non-enumerable.
  const descriptors = {
    ...getDescriptors({ application_name: 'halocksmith' }),
    ...getDescriptors(options),
    ...getDescriptors({ connectionTimeoutMillis: 0 }),
    // A custom stream may have no setKeepAlive().
    ...(options.stream === undefined && getDescriptors({ keepAlive: true })),
  }
  try {
    return new Client(Object.defineProperties({}, descriptors))
  } catch (error) {
    throw toLoginFailure(error, address)
  }
}

/**
 * Returns a function that tells whether the client's stream has failed, or undefined if it has none. A socket is destroyed before it emits
 * an error, but the WebSocket stream of Neon's driver is not.
 */
function watchStream({ connection }: PgClient): () => boolean | undefined {
  let hasFailed = false
  connection?.stream?.on('error', () => {
    hasFailed = true
  })
  return () => hasFailed || connection?.stream?.destroyed
}

/** Connects with a callback, as the pool does: a subclass of Client need not return a promise. */
function logIn(client: PgClient, address: string, isBroken: () => boolean | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error) => {
      // Server errors have a severity, and network errors break the stream. Any other error originated in the client.
      const isClientSide = !('severity' in Object(error)) && isBroken() === false
      reject(isClientSide ? toLoginFailure(error, address) : error)
    }
    client.on('error', fail)
    client.connect((error) => (error ? fail(error) : resolve()))
  })
}

function hasHooks(pool: PgPool): boolean {
  return Boolean(pool.options.onConnect ?? pool.options.verify ?? pool.listenerCount?.('connect'))
}

/** Runs the hooks with which the application sets up a new connection, in the same order as the pool. */
async function runHooks(pool: PgPool, client: PgClient, address: string, isBroken: () => boolean | undefined): Promise<void> {
  const { options } = pool
  try {
    await options.onConnect?.(client)
    pool.emit?.('connect', client)
    // Applications that track the pool's clients expect one event for the other.
    client.on('end', () => pool.emit?.('remove', client))
    if (options.verify) {
      await new Promise<void>((resolve, reject) => options.verify?.(client, (error) => (error ? reject(error) : resolve())))
    }
  } catch (error) {
    const { severity, message = String(error) } = Object(error) as { severity?: string; message?: string }
    // The hook is not at fault if the connection was lost.
    if (severity === 'FATAL' || isBroken()) throw error
    const remedy = "Check its onConnect and verify options, and its 'connect' listeners"
    const { kind } = toLoginFailure(error, address)
    throw new StoreFailure(kind, `PostgreSQL at ${address}: a connection hook of the pool failed (${message}). ${remedy}`, error)
  }
}

/** @param prepare requires a direct connection: behind a pooler, each statement may run on a different server connection */
function createQueryMethods(client: PgClient, prepare: boolean): Pick<DriverConnection, 'query' | 'expectNotifications'> {
  // The names are unique, because a session can outlive its connection: PGlite has one session for all clients.
  const names = new Map<string, string>()
  const getName = (text: string): string => {
    const name = names.get(text) ?? `halocksmith ${randomUUID()}`
    names.set(text, name)
    return name
  }
  let mayBeNotified = false

  const query = async (text: string, parameters: SqlParameters) => {
    const values = toValues(text, parameters)
    if (!prepare || values.length === 0) return (await client.query({ text, values })).rows

    const name = getName(text)
    const send = () => client.query({ text, values, name })
    // The first request for a statement already begins with `Parse`.
    const needsNoOp = mayBeNotified && client.connection?.parsedStatements?.[name] !== undefined
    const { rows } = await (needsNoOp ? sendAfterNoOp(client, send) : send())
    return rows
  }
  const expectNotifications = () => {
    mayBeNotified = true
  }
  return { query: serializeQueries(query), expectNotifications }
}

/** See {@link DriverConnection.expectNotifications}. The no-op is only parsed, and never executed. */
function sendAfterNoOp<T>({ connection }: PgClient, send: () => T): T {
  connection?.stream?.cork?.()
  try {
    // Before 8.2, `pg` has one buffer for all writes. Without the flag, the statement would overwrite the no-op in the corked stream.
    connection?.parse?.({ text: NO_OP_SQL }, true)
    return send()
  } finally {
    connection?.stream?.uncork?.()
  }
}
