/** A connection on a socket of Node's, without a client library. */

import { connect, type Socket, type TcpNetConnectOpts } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import { nextTick } from '../../../../util/time/native-timers.js'
import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { ClientError } from '../client.js'
import { type NodeRedisOptions, TCP_KEEP_ALIVE_OPTIONS } from '../node-redis/transport.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { type Credentials, getProvidedCredentials, type ProvidedCredentials } from './credentials.js'
import { encodeCommand, RespDecoder } from './resp.js'

/** Shown in a server's list of clients. The version is that of package.json. */
export const LIBRARY = { name: 'halocksmith', version: '3.0.0' }

/** A wire that can still write when the process ends. */
export type BuiltinTransport = Transport & Required<Pick<Transport, 'writeOnExit'>>

/** A request to the server. It answers requests in their order. */
interface PendingRequest {
  resolve(reply: unknown): void
  reject(error: Error): void
  /** For subscribing and unsubscribing: the word by which the server confirms it, and the channels that it has not confirmed yet. */
  readonly confirmationKind?: string
  readonly channels?: Set<string>
  /** A HELLO was sent after it, whose answer ends the request. */
  readonly endsWithHello?: boolean
  next: PendingRequest | undefined
}

export class RespTransport implements BuiltinTransport {
  /** The socket. With TLS there are two, and this is the second. */
  private socket: Socket | undefined
  private isOpen = false
  private active = false
  private failure: Error | undefined
  /** What will be written at the end of this turn of the event loop. */
  private text = ''
  private first: PendingRequest | undefined
  private last: PendingRequest | undefined
  private unanswered = 0
  private login: ProvidedCredentials | undefined
  /** It has subscribed. In RESP2 messages look like replies, so such a connection is used for nothing else. */
  private listens = false
  private readonly decoder = new RespDecoder((reply, isPush) => this.heard(reply, isPush))

  constructor(
    private readonly options: NodeRedisOptions,
    private readonly protocol: number,
    private readonly events: TransportEvents,
  ) {}

  async connect(): Promise<void> {
    const provided = getProvidedCredentials(this.options, (renewed) => this.renewLogin(renewed))
    if (provided !== undefined) this.login = await provided
    // The connection was given up meanwhile.
    if (this.failure !== undefined) this.login?.dispose()
    if (this.failure !== undefined) throw this.failure
    // These commands are written as soon as the socket is open.
    const steps = this.logIn(this.login ?? this.options)
    this.guard(() => withNativeTimers(() => this.open()))
    await Promise.all(steps)
    if (this.failure !== undefined) throw this.failure
  }

  send(args: readonly string[]): Promise<unknown> {
    const { commandsQueueMaxLength: most } = this.options
    if (typeof most === 'number' && most > 0 && this.isOpen && this.unanswered >= most)
      return Promise.reject(new Error('The queue is full'))
    return new Promise((resolve, reject) => this.ask(encodeCommand(args), { resolve, reject, next: undefined }))
  }

  writeOnExit(args: readonly string[]): void {
    this.socket?.write(encodeCommand(args))
  }

  subscribe(channels: string[]): Promise<unknown> {
    return this.change('subscribe', channels)
  }

  unsubscribe(channels: string[]): Promise<unknown> {
    return this.change('unsubscribe', channels)
  }

  subscribeSharded(channel: string): Promise<unknown> {
    return this.change('ssubscribe', [channel])
  }

  /**
   * If the channel's slot leaves the node at this moment, the server ends the subscription itself, with the same words that confirm our
   * request. Then it refuses our request. That refusal would be taken for the answer to the next request, and all later answers would be
   * wrong. So a HELLO, which the server always answers, marks the end of this request.
   */
  unsubscribeSharded(channel: string): Promise<unknown> {
    // In RESP2 no other command is allowed on a connection with subscriptions.
    return this.change('sunsubscribe', [channel], this.protocol === 3)
  }

  keepProcessAlive(active: boolean): void {
    this.active = active
    if (active) this.socket?.ref()
    else this.socket?.unref()
  }

  destroy(): void {
    this.end(new Error('the connection was given up'))
  }

  /** Sends the login and the settings of the connection. All must succeed, except the last two commands. */
  private logIn({ username, password }: Credentials): Promise<unknown>[] {
    const { name, database, readonly, clientInfoTag, disableClientInfo } = this.options
    const steps: (readonly unknown[])[] = []
    if (this.protocol === 3) {
      const login = password ? ['AUTH', username || 'default', password] : []
      steps.push(['HELLO', '3', ...login, ...(name ? ['SETNAME', name] : [])])
    } else {
      // Servers older than 6 have no user names.
      if (username || password) steps.push(['AUTH', ...(username ? [username] : []), password ?? ''])
      if (name) steps.push(['CLIENT', 'SETNAME', name])
    }
    if (database) steps.push(['SELECT', `${database}`])
    if (readonly) steps.push(['READONLY'])
    const about = [
      ['LIB-NAME', clientInfoTag ? `${LIBRARY.name}(${clientInfoTag})` : LIBRARY.name],
      ['LIB-VER', LIBRARY.version],
    ]
    return [
      ...steps.map((step) => this.send(step as string[])),
      ...(disableClientInfo ? [] : about).map((what) => this.send(['CLIENT', 'SETINFO', ...what]).catch(() => {})),
    ]
  }

  private async renewLogin({ username, password = '' }: Credentials): Promise<void> {
    // In RESP2 a connection with subscriptions can't log in again, and need not.
    if (this.protocol === 3 || !this.listens) await this.send(['AUTH', ...(username ? [username] : []), password])
  }

  private open(): void {
    const { socket = {} } = this.options
    // With these options somebody else would read the socket, or nobody.
    const others = { timeout: undefined, onread: undefined, readable: true, writable: true, allowHalfOpen: false }
    const options = { noDelay: true, ...TCP_KEEP_ALIVE_OPTIONS, ...socket, port: socket.port ?? 6379, ...others }
    const plain = this.follow(connect(options as unknown as TcpNetConnectOpts))
    // Node forgets unref() when it tries the next address of a host.
    plain.on('connectionAttempt', () => this.keepProcessAlive(this.active))
    if (!socket.tls) return this.talk(plain, 'connect')
    // Make the TCP socket here too: Node's own socket for TLS ignores the option `keepAlive`. The module is loaded only for programs with TLS.
    const tls = process.getBuiltinModule('node:tls')
    const secure = () => this.follow(tls.connect({ ...options, socket: plain } as unknown as ConnectionOptions))
    plain.once('connect', () => this.guard(() => withNativeTimers(() => this.talk(secure(), 'secureConnect'))))
  }

  /** Uses this socket from now on, and reports when it fails or ends. */
  private follow(socket: Socket): Socket {
    this.socket = socket
    this.keepProcessAlive(this.active)
    const isLatest = (): boolean => socket === this.socket
    socket.on('error', (error) => isLatest() && this.lose(error))
    return socket.on('close', () => isLatest() && this.lose(new Error('the connection was closed unexpectedly')))
  }

  private talk(socket: Socket, opened: string): void {
    socket.once(opened, () => {
      this.isOpen = true
      this.flush()
    })
    socket.on('data', (chunk) => this.guard(() => this.decoder.write(chunk)))
  }

  /** Ends the connection if the work throws: Node can't use the options, or the replies are not RESP. */
  private guard(work: () => void): void {
    try {
      work()
    } catch (error) {
      this.lose(error as Error)
    }
  }

  private ask(text: string, request: PendingRequest): void {
    if (this.failure !== undefined) return request.reject(this.failure)
    if (this.last === undefined) this.first = request
    else this.last.next = request
    this.last = request
    this.unanswered += 1
    // Write at the end of this turn of the event loop, together with later commands: a write takes longer than a command.
    if (this.text === '' && this.isOpen) nextTick(this.flush)
    this.text += text
  }

  private readonly flush = (): void => {
    const { text } = this
    this.text = ''
    if (text !== '') this.socket?.write(text)
  }

  private change(confirmed: string, channels: string[], isMarked = false): Promise<unknown> {
    this.listens = true
    // The server returns half a character (a lone surrogate) as another one.
    const named = new Set(channels.map((channel) => Buffer.from(channel).toString()))
    const text = encodeCommand([confirmed, ...channels]) + (isMarked ? encodeCommand(['HELLO']) : '')
    return new Promise((resolve, reject) =>
      this.ask(text, { resolve, reject, next: undefined, confirmationKind: confirmed, channels: named, endsWithHello: isMarked }),
    )
  }

  private heard(reply: unknown, isPush: boolean): void {
    if (isPush || (this.listens && this.protocol === 2 && Array.isArray(reply))) return this.pushed(reply as unknown[])
    const isError = reply instanceof ClientError
    if (isError && this.first?.endsWithHello) return
    const request = this.answered()
    if (isError) request.reject(reply)
    else request.resolve(reply)
  }

  private pushed([kind, channel, payload]: unknown[]): void {
    if (typeof channel !== 'string') return
    if (kind === 'message' || kind === 'smessage') {
      if (typeof payload === 'string') this.events.onMessage(channel, payload)
    } else if (this.first?.confirmationKind === kind && this.first?.channels?.delete(channel)) {
      if (this.first.channels.size === 0 && !this.first.endsWithHello) this.answered().resolve(undefined)
    } else if (kind === 'sunsubscribe') {
      this.events.onChannelMoved(channel)
    }
  }

  private answered(): PendingRequest {
    const { first } = this
    if (first === undefined) throw new Error('the server answers what nobody asked')
    this.first = first.next
    this.unanswered -= 1
    if (first.next === undefined) this.last = undefined
    // Otherwise a request in the old part of the heap would keep all later ones from being collected.
    first.next = undefined
    return first
  }

  private lose(error: Error): void {
    if (this.failure === undefined) this.events.onConnectionLost(error)
    this.end(error)
  }

  private end(error: Error): void {
    if (this.failure !== undefined) return
    this.failure = error
    this.text = ''
    this.login?.dispose()
    this.socket?.destroy()
    for (let { first } = this; first !== undefined; first = first.next) first.reject(error)
    this.first = undefined
    this.last = undefined
  }
}
