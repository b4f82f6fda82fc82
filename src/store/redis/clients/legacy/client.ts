/**
 * The adapter for an external client of an old callback-based library: node_redis 2.8 and 3, redis 0.7, or haredis.
 *
 * redis 0.7 and haredis cannot open a second connection, so they receive no messages and waiting claims poll. (haredis has a Pub/Sub
 * connection, but does not resubscribe after losing it.)
 */

import { RespTransport } from '../builtin/transport.js'
import { ClientError, type ClientWarning, type WakeKind } from '../client.js'
import { isAtMostOnce, sendAtMostOnce } from '../shared/at-most-once.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { keyPrefixWarning } from '../shared/external/external-client.js'
import { ExternalServerClient } from '../shared/external/external-server-client.js'
import type { EventEmitterLike } from '../shared/external/shared-listeners.js'

type Callback = (error: unknown, reply?: unknown) => void

/** The subset of a legacy client that the adapter uses. */
export interface LegacyClient extends EventEmitterLike {
  readonly ready: boolean
  readonly closing?: boolean
  /** The address in redis 0.7, where `port` may be the path of a Unix socket. */
  readonly host?: string
  readonly port?: number | string
  readonly options?: {
    readonly prefix?: string
    readonly no_ready_check?: boolean
    readonly return_buffers?: boolean
    readonly detect_buffers?: boolean
    readonly retry_unfulfilled_commands?: boolean
  }
  /** The database chosen by the options or by `select()`. A duplicate starts in it too. */
  readonly selected_db?: number | string | null
  /** The credentials from the options or from `auth()`. A duplicate does not inherit those from `auth()`. */
  readonly auth_pass?: string | null
  readonly auth_user?: string | null
  readonly stream?: { unref?(): unknown; setKeepAlive?(enable: boolean, initialDelayMs?: number): unknown }
  /** haredis defines this method only once it is connected. */
  send_command?(command: string, args: readonly (string | Buffer)[], callback: Callback): unknown
  subscribe(channels: string[], callback: Callback): unknown
  unsubscribe(channels: string[], callback: Callback): unknown
  duplicate?(overrides: object): LegacyClient
  end(flush: boolean): unknown
  removeAllListeners(): unknown
}

export class LegacyAdapter extends ExternalServerClient {
  readonly library = 'legacy'
  override readonly wake: WakeKind
  override readonly warnings: readonly ClientWarning[]
  private readonly returnsBuffers: boolean
  private isDisconnectReported = false

  constructor(private readonly client: LegacyClient) {
    super(client, client.options?.prefix)
    this.wake = client.duplicate ? 'publish' : 'none'
    const { prefix, return_buffers, detect_buffers } = client.options ?? {}
    this.warnings = keyPrefixWarning('redis', 'prefix', prefix)
    this.returnsBuffers = Boolean(return_buffers || detect_buffers)
    this.listen('ready', () => {
      this.isDisconnectReported = false
      this.onConnected()
    })
    this.listen('error', (error: unknown) => {
      if (client.ready) return
      this.lastLibraryError = error
      this.reportDisconnect()
    })
    // For disconnects without an error. In that case haredis emits only `reconnecting`.
    for (const event of ['end', 'reconnecting'])
      this.listen(event, () => this.isDisconnectReported || client.ready || this.reportDisconnect())
  }

  override async subscribe(...args: Parameters<ExternalServerClient['subscribe']>): Promise<() => Promise<void>> {
    if (this.wake === 'none') throw new ClientError('CONNECTION', 'this client cannot open a second connection for Pub/Sub')
    return super.subscribe(...args)
  }

  private reportDisconnect(): void {
    this.isDisconnectReported = true
    this.onDisconnected()
  }

  protected get isReady(): boolean {
    return this.client.ready && this.client.send_command !== undefined
  }

  protected send(args: readonly string[]): Promise<unknown> {
    const { client } = this
    const reply =
      client.options?.retry_unfulfilled_commands && isAtMostOnce(args)
        ? sendAtMostOnce(client, 'end', args, (name, rest) => send(client, [name, ...rest]))
        : send(client, args)
    return this.returnsBuffers ? reply.then(decodeBuffers) : reply
  }

  protected get isOpen(): boolean {
    return !this.client.closing
  }

  protected get hasKeylessHandshake(): boolean {
    // haredis sets `no_ready_check` in its own options, and sends INFO itself.
    return 'haredis_version' in this.client || !this.client.options?.no_ready_check || this.selectedDatabase !== 0
  }

  protected get configuredDatabase(): number {
    return this.selectedDatabase
  }

  protected get selectedDatabase(): number {
    return Number(this.client.selected_db ?? 0)
  }

  protected createTransport(events: TransportEvents, connectTimeoutMs: number): Transport {
    // `subscribe` rejects earlier if the client has no duplicate().
    return new LegacyTransport(this.client as Required<LegacyClient>, events, connectTimeoutMs)
  }

  /** redis 0.7 has no duplicate(). The trial needs no credentials, because an error reply is an answer too. */
  protected override createTrialTransport(events: TransportEvents, connectTimeoutMs: number): Transport | Promise<Transport> {
    const { duplicate, host, port } = this.client
    if (duplicate !== undefined || host === undefined || port === undefined) return super.createTrialTransport(events, connectTimeoutMs)
    const socket = Number.isNaN(Number(port)) ? { path: String(port) } : { host, port: Number(port) }
    return new RespTransport({ socket, disableClientInfo: true }, 2, events)
  }
}

function send(client: LegacyClient, [name = '', ...rest]: readonly (string | Buffer)[]): Promise<unknown> {
  return new Promise((resolve, reject) => {
    client.send_command?.(String(name), rest, (error, reply) => (error ? reject(error) : resolve(reply)))
  })
}

/** Converts the Buffers in a reply to strings, for clients with `return_buffers`. */
function decodeBuffers(reply: unknown): unknown {
  if (Buffer.isBuffer(reply)) return reply.toString()
  return Array.isArray(reply) ? reply.map(decodeBuffers) : reply
}

class LegacyTransport implements Transport {
  private readonly client: LegacyClient
  private readonly ready: Promise<void>
  private destroyed = false

  constructor(external: Required<LegacyClient>, events: TransportEvents, connectTimeoutMs: number) {
    let rejectReady: (cause: unknown) => void
    const onLost = (cause: unknown): void => {
      rejectReady(cause)
      events.onConnectionLost(cause)
    }
    // The duplicate connects immediately.
    const { auth_pass, auth_user } = external
    const client = external.duplicate({
      ...(auth_pass ? { auth_pass, auth_user } : {}),
      connect_timeout: connectTimeoutMs,
      return_buffers: false,
      detect_buffers: false,
      disable_resubscribing: true,
      // Do not reconnect: RedisConnection does, with a new client. Versions 2 and 3 report the cause of a disconnect only here.
      retry_strategy: ({ error }: { error?: Error | null }) => void onLost(error ?? 'the connection was closed'),
    })
    this.client = client
    this.ready = new Promise((resolve, reject) => {
      rejectReady = reject
      client.on('ready', resolve)
    })
    client.on('ready', () => {
      // The library has enabled keep-alive with a delay of two hours. Node.js applies a new delay only after keep-alive was disabled.
      client.stream?.setKeepAlive?.(false)
      client.stream?.setKeepAlive?.(true, TCP_KEEP_ALIVE_MS)
    })
    this.ready.catch(() => {})
    client.stream?.unref?.()
    client.on('message', events.onMessage)
    client.on('error', onLost)
  }

  connect(): Promise<void> {
    return this.ready
  }

  send(args: readonly string[]): Promise<unknown> {
    return send(this.client, args)
  }

  subscribe(channels: string[]): Promise<unknown> {
    return new Promise((resolve, reject) => this.client.subscribe(channels, (error) => (error ? reject(error) : resolve(undefined))))
  }

  unsubscribe(channels: string[]): Promise<unknown> {
    return new Promise((resolve, reject) => this.client.unsubscribe(channels, (error) => (error ? reject(error) : resolve(undefined))))
  }

  /** Does nothing: the application's connection determines how long the process lives. */
  keepProcessAlive(): void {}

  destroy(): void {
    if (this.destroyed) return
    this.destroyed = true
    this.client.removeAllListeners()
    this.client.on('error', () => {})
    // `true` rejects the commands in flight.
    this.client.end(true)
  }
}
