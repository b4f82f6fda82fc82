/**
 * The adapter to a caller's client of an old library with callbacks: node_redis 2.8 and 3, redis 0.7, and haredis.
 *
 * The last two can't open a second connection. So they get no messages, and waiting claims poll. (haredis has a connection for messages,
 * but does not subscribe again after losing it.)
 */

import { ClientError, type ClientWarning, type WakeKind } from '../client.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { keyPrefixWarning } from '../shared/external/external-client.js'
import { ExternalServerClient } from '../shared/external/external-server-client.js'

type Callback = (error: unknown, reply?: unknown) => void

/** The part of an old client that is used here. */
export interface LegacyClient {
  readonly ready: boolean
  readonly closing?: boolean
  readonly options?: {
    readonly prefix?: string
    readonly return_buffers?: boolean
    readonly detect_buffers?: boolean
  }
  /** The selected database, from the options or the method `select`. A duplicate begins there too. */
  readonly selected_db?: number | string | null
  /** The login, from the options or the method `auth`. A duplicate does not know the latter. */
  readonly auth_pass?: string | null
  readonly auth_user?: string | null
  readonly stream?: { unref?(): unknown; setKeepAlive?(enable: boolean, initialDelayMs?: number): unknown }
  /** haredis has no such method before it is connected. */
  send_command?(command: string, args: readonly string[], callback: Callback): unknown
  subscribe(channels: string[], callback: Callback): unknown
  unsubscribe(channels: string[], callback: Callback): unknown
  duplicate?(overrides: object): LegacyClient
  end(flush: boolean): unknown
  on(event: string, listener: (...args: never[]) => void): unknown
  removeListener(event: string, listener: (...args: never[]) => void): unknown
  removeAllListeners(): unknown
}

export class LegacyAdapter extends ExternalServerClient {
  readonly library = 'legacy'
  override readonly wake: WakeKind
  override readonly warnings: readonly ClientWarning[]
  private readonly returnsBuffers: boolean
  /** Whether the present loss of the connection was reported. */
  private isTold = false

  constructor(private readonly client: LegacyClient) {
    super(client, client.options?.prefix)
    this.wake = client.duplicate ? 'publish' : 'none'
    const { prefix, return_buffers, detect_buffers } = client.options ?? {}
    this.warnings = keyPrefixWarning('the redis client has prefix', prefix)
    this.returnsBuffers = Boolean(return_buffers || detect_buffers)
    this.listen('ready', () => {
      this.isTold = false
      this.onConnected()
    })
    this.listen('error', (error: unknown) => {
      if (client.ready) return
      this.lastLibraryError = error
      this.tell()
    })
    // For losses without an error. haredis then emits only `reconnecting`.
    for (const event of ['end', 'reconnecting']) this.listen(event, () => this.isTold || client.ready || this.tell())
  }

  override async subscribe(...given: Parameters<ExternalServerClient['subscribe']>): Promise<() => Promise<void>> {
    if (this.wake === 'none') throw new ClientError('CONNECTION', 'this client has no second connection to hear messages on')
    return super.subscribe(...given)
  }

  private tell(): void {
    this.isTold = true
    this.onDisconnected()
  }

  protected get isReady(): boolean {
    return this.client.ready && this.client.send_command !== undefined
  }

  protected send(args: readonly string[]): Promise<unknown> {
    const reply = send(this.client, args)
    return this.returnsBuffers ? reply.then(asText) : reply
  }

  protected get isOpen(): boolean {
    return !this.client.closing
  }

  protected get configuredDatabase(): number {
    return this.selectedDatabase
  }

  protected get selectedDatabase(): number {
    return Number(this.client.selected_db ?? 0)
  }

  protected createTransport(events: TransportEvents, attemptMs: number): Transport {
    // Without duplicate() `subscribe` does not come this far.
    return new LegacyTransport(this.client as Required<LegacyClient>, events, attemptMs)
  }
}

function send(client: LegacyClient, [name = '', ...rest]: readonly string[]): Promise<unknown> {
  return new Promise((resolve, reject) => {
    client.send_command?.(name, rest, (error, reply) => (error ? reject(error) : resolve(reply)))
  })
}

/** Converts the replies of a client that was made with `return_buffers`. */
function asText(reply: unknown): unknown {
  if (Buffer.isBuffer(reply)) return reply.toString()
  return Array.isArray(reply) ? reply.map(asText) : reply
}

class LegacyTransport implements Transport {
  private readonly client: LegacyClient
  private readonly ready: Promise<void>
  private isOver = false

  constructor(owner: Required<LegacyClient>, events: TransportEvents, attemptMs: number) {
    let refuse: (cause: unknown) => void
    const gone = (cause: unknown): void => {
      refuse(cause)
      events.onConnectionLost(cause)
    }
    // The duplicate connects at once.
    const { auth_pass, auth_user } = owner
    const client = owner.duplicate({
      ...(auth_pass ? { auth_pass, auth_user } : {}),
      connect_timeout: attemptMs,
      return_buffers: false,
      detect_buffers: false,
      disable_resubscribing: true,
      // Don't connect again: `connection.ts` does, with another client. Both versions report the cause of a loss only here.
      retry_strategy: ({ error }: { error?: Error | null }) => void gone(error ?? 'the connection was closed'),
    })
    this.client = client
    this.ready = new Promise((resolve, reject) => {
      refuse = reject
      client.on('ready', resolve)
    })
    client.on('ready', () => {
      // The library has switched it on, with two hours. Node changes that only after it was switched off.
      client.stream?.setKeepAlive?.(false)
      client.stream?.setKeepAlive?.(true, TCP_KEEP_ALIVE_MS)
    })
    this.ready.catch(() => {})
    client.stream?.unref?.()
    client.on('message', events.onMessage)
    client.on('error', gone)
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

  /** Does nothing: the caller's own connection decides how long the process lives. */
  keepProcessAlive(): void {}

  destroy(): void {
    if (this.isOver) return
    this.isOver = true
    this.client.removeAllListeners()
    this.client.on('error', () => {})
    // With `true`, it rejects the commands under way.
    this.client.end(true)
  }
}
