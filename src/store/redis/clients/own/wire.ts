/** A connection on a socket of Node's, without a client library. */

import { connect, type Socket, type TcpNetConnectOpts } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import { lendTimers } from '../../../../util/lend-timers.js'
import { nextTick } from '../../../../util/node.js'
import { ClientError } from '../client.js'
import type { Wire, WireEvents } from '../common/wire.js'
import { KEEP_ALIVE, type NodeRedisOptions } from '../node-redis/wire.js'
import { type Credentials, type Login, providedLogin } from './login.js'
import { Decoder, encode } from './resp.js'

/** Shown in a server's list of clients. The version is that of package.json. */
export const LIBRARY = { name: 'halocksmith', version: '3.0.0' }

/** A wire that can still write when the process ends. */
export type OwnWire = Wire & Required<Pick<Wire, 'writeLast'>>

/** A request to the server. It answers requests in their order. */
interface Request {
  resolve(reply: unknown): void
  reject(error: Error): void
  /** For subscribing and unsubscribing: the word by which the server confirms it, and the channels that it has not confirmed yet. */
  readonly confirmed?: string
  readonly channels?: Set<string>
  /** A HELLO was sent after it, whose answer ends the request. */
  readonly isMarked?: boolean
  next: Request | undefined
}

export class RespWire implements OwnWire {
  /** The socket. With TLS there are two, and this is the second. */
  private socket: Socket | undefined
  private isOpen = false
  private active = false
  private failure: Error | undefined
  /** What will be written at the end of this turn of the event loop. */
  private text = ''
  private first: Request | undefined
  private last: Request | undefined
  private unanswered = 0
  private login: Login | undefined
  /** It has subscribed. In RESP2 messages look like replies, so such a connection is used for nothing else. */
  private listens = false
  private readonly decoder = new Decoder((reply, isPush) => this.heard(reply, isPush))

  constructor(
    private readonly options: NodeRedisOptions,
    private readonly protocol: number,
    private readonly events: WireEvents,
  ) {}

  async connect(): Promise<void> {
    const provided = providedLogin(this.options, (renewed) => this.renewLogin(renewed))
    if (provided !== undefined) this.login = await provided
    // The connection was given up meanwhile.
    if (this.failure !== undefined) this.login?.dispose()
    if (this.failure !== undefined) throw this.failure
    // These commands are written as soon as the socket is open.
    const steps = this.logIn(this.login ?? this.options)
    this.guard(() => lendTimers(() => this.open()))
    await Promise.all(steps)
    if (this.failure !== undefined) throw this.failure
  }

  send(args: readonly string[]): Promise<unknown> {
    const { commandsQueueMaxLength: most } = this.options
    if (typeof most === 'number' && most > 0 && this.isOpen && this.unanswered >= most)
      return Promise.reject(new Error('The queue is full'))
    return new Promise((resolve, reject) => this.ask(encode(args), { resolve, reject, next: undefined }))
  }

  writeLast(args: readonly string[]): void {
    this.socket?.write(encode(args))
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

  hold(active: boolean): void {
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
    const options = { noDelay: true, ...KEEP_ALIVE, ...socket, port: socket.port ?? 6379, ...others }
    const plain = this.follow(connect(options as unknown as TcpNetConnectOpts))
    // Node forgets unref() when it tries the next address of a host.
    plain.on('connectionAttempt', () => this.hold(this.active))
    if (!socket.tls) return this.talk(plain, 'connect')
    // Make the TCP socket here too: Node's own socket for TLS ignores the option `keepAlive`. The module is loaded only for programs with TLS.
    const tls = process.getBuiltinModule('node:tls')
    const secure = () => this.follow(tls.connect({ ...options, socket: plain } as unknown as ConnectionOptions))
    plain.once('connect', () => this.guard(() => lendTimers(() => this.talk(secure(), 'secureConnect'))))
  }

  /** Uses this socket from now on, and reports when it fails or ends. */
  private follow(socket: Socket): Socket {
    this.socket = socket
    this.hold(this.active)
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

  private ask(text: string, request: Request): void {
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
    const text = encode([confirmed, ...channels]) + (isMarked ? encode(['HELLO']) : '')
    return new Promise((resolve, reject) => this.ask(text, { resolve, reject, next: undefined, confirmed, channels: named, isMarked }))
  }

  private heard(reply: unknown, isPush: boolean): void {
    if (isPush || (this.listens && this.protocol === 2 && Array.isArray(reply))) return this.pushed(reply as unknown[])
    const isError = reply instanceof ClientError
    if (isError && this.first?.isMarked) return
    const request = this.answered()
    if (isError) request.reject(reply)
    else request.resolve(reply)
  }

  private pushed([kind, channel, payload]: unknown[]): void {
    if (typeof channel !== 'string') return
    if (kind === 'message' || kind === 'smessage') {
      if (typeof payload === 'string') this.events.message(channel, payload)
    } else if (this.first?.confirmed === kind && this.first?.channels?.delete(channel)) {
      if (this.first.channels.size === 0 && !this.first.isMarked) this.answered().resolve(undefined)
    } else if (kind === 'sunsubscribe') {
      this.events.misplaced(channel)
    }
  }

  private answered(): Request {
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
    if (this.failure === undefined) this.events.lost(error)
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
