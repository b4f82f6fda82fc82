import { connect, createServer, type Server, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'
import { HOST } from '../../../scripts/servers/postgres-server.mjs'
import { withReservedPort } from './ports.js'
import { ProxyPipe } from './proxy-pipe.js'

/** A proxied connection. */
interface ProxyConnection {
  readonly toServer: ProxyPipe
  readonly toClient: ProxyPipe
  cut(): void
}

/** A TCP proxy in front of a database server, for injecting network faults. It does not parse the protocol. */
export class TcpProxy {
  readonly #openConnections = new Set<ProxyConnection>()
  readonly #abandoned = new Set<ProxyConnection>()
  #listener: Server | undefined
  #silent = false
  #repliesToLose = 0
  #delayMs = 0
  #openingDelayMs = 0
  #onReply = () => {}
  #onRequest = (_bytes: Buffer) => {}
  /** Total number of connections accepted. */
  acceptedCount = 0
  /** How many times the server has started to reply to a client, on all connections. */
  roundTripCount = 0
  /** The most bytes that one side of a connection has sent before the other side sent any. */
  longestMessageBytes = 0

  private constructor(
    private target: number,
    readonly port: number,
  ) {}

  /** Starts a proxy that is closed when the test ends. Outside a test, call `close()`. */
  static async start(target: number): Promise<TcpProxy> {
    const proxy = await TcpProxy.listen(target)
    try {
      onTestFinished(() => proxy.close())
    } catch {
      // Not inside a test.
    }
    return proxy
  }

  /** Starts a proxy that the caller closes, as concurrent tests must. */
  static listen(target: number): Promise<TcpProxy> {
    return withReservedPort(async (port) => {
      const candidate = new TcpProxy(target, port)
      await candidate.accept()
      return candidate
    })
  }

  /** Number of open connections. */
  get openCount(): number {
    return this.#openConnections.size
  }

  /** Routes new connections to another server, as after a failover. */
  routeTo(port: number): void {
    this.target = port
  }

  /** Resets all connections. Clients can reconnect immediately, unless {@link refuse} was called. */
  resetConnections(): void {
    for (const connection of [...this.#openConnections, ...this.#abandoned]) connection.cut()
    this.#abandoned.clear()
  }

  /** Refuses new connections. Open connections are not affected. */
  refuse(): void {
    this.#listener?.close()
    this.#listener = undefined
  }

  async accept(): Promise<void> {
    if (this.#listener) return
    const listener = createServer({ allowHalfOpen: true }, (client) => this.handleConnection(client))
    await new Promise<void>((resolve, reject) => listener.once('error', reject).listen(this.port, HOST, resolve))
    this.#listener = listener
  }

  /** Holds all traffic without notifying either side. New connections are accepted, and their traffic is also held. */
  blackHole(): void {
    this.#silent = true
    for (const { toServer, toClient } of this.#openConnections) for (const pipe of [toServer, toClient]) pipe.hold()
  }

  /** Calls {@link blackHole} just before the `count`th reply from now is forwarded, and then resolves. */
  blackHoleAtReply(count: number): Promise<void> {
    const lastRoundTrip = this.roundTripCount + count
    return new Promise((resolve) => {
      this.#onReply = () => void (this.roundTripCount === lastRoundTrip && resolve(this.blackHole()))
    })
  }

  /** Resolves when a client next sends this text. */
  waitForRequest(text: string): Promise<void> {
    return new Promise((resolve) => {
      this.#onRequest = (bytes) => bytes.includes(text) && resolve()
    })
  }

  /** Delivers the held traffic and resumes forwarding. */
  heal(): void {
    this.#silent = false
    this.#onReply = () => {}
    for (const { toServer, toClient } of this.#openConnections) for (const pipe of [toServer, toClient]) pipe.release()
  }

  /** Black-holes the open connections for good, like a firewall that has dropped their state, and returns their count. New ones work. */
  abandonConnections(): number {
    const abandoned = [...this.#openConnections]
    for (const connection of abandoned) {
      for (const pipe of [connection.toServer, connection.toClient]) pipe.hold()
      this.#openConnections.delete(connection)
      this.#abandoned.add(connection)
    }
    return abandoned.length
  }

  /** Drops the next `count` replies and resets their connections, after the server has executed the requests. */
  dropReplies(count = 1): void {
    this.#repliesToLose = count
  }

  get repliesToDrop(): number {
    return this.#repliesToLose
  }

  /** Delays traffic in each direction on connections opened from now on. */
  delay(delayMs: number): void {
    this.#delayMs = delayMs
  }

  /** Holds the first traffic of each new connection, like a slow name server or TLS handshake. */
  delayOpening(delayMs: number): void {
    this.#openingDelayMs = delayMs
  }

  close(): void {
    this.refuse()
    this.resetConnections()
  }

  private handleConnection(client: Socket): void {
    this.acceptedCount += 1
    const server = connect({ port: this.target, host: HOST, allowHalfOpen: true })
    const [toServer, toClient] = [new ProxyPipe((bytes) => server.write(bytes)), new ProxyPipe((bytes) => client.write(bytes))]
    for (const pipe of [toServer, toClient]) pipe.delayMs = this.#delayMs
    const connection: ProxyConnection = {
      toServer,
      toClient,
      cut: () => {
        this.#openConnections.delete(connection)
        for (const pipe of [toServer, toClient]) pipe.stop()
        for (const socket of [client, server]) socket.resetAndDestroy()
      },
    }
    this.#openConnections.add(connection)
    if (this.#silent) for (const pipe of [toServer, toClient]) pipe.hold()
    else if (this.#openingDelayMs > 0) {
      for (const pipe of [toServer, toClient]) {
        pipe.hold()
        setTimeout(() => this.#openConnections.has(connection) && pipe.release(), this.#openingDelayMs).unref()
      }
    }
    let awaitsReply = false
    let messageBytes = 0
    const measure = (bytes: Buffer, startsMessage: boolean) => {
      if (startsMessage) messageBytes = 0
      messageBytes += bytes.length
      this.longestMessageBytes = Math.max(this.longestMessageBytes, messageBytes)
    }
    client.on('data', (bytes) => {
      measure(bytes, !awaitsReply)
      awaitsReply = true
      toServer.push(bytes)
      this.#onRequest(bytes)
    })
    server.on('data', (bytes) => {
      measure(bytes, awaitsReply)
      if (awaitsReply) this.roundTripCount += 1
      awaitsReply = false
      this.#onReply()
      if (this.#repliesToLose === 0) return toClient.push(bytes)
      this.#repliesToLose -= 1
      connection.cut()
    })
    this.forwardClose(client, toServer, server, connection)
    this.forwardClose(server, toClient, client, connection)
  }

  private forwardClose(socket: Socket, pipe: ProxyPipe, other: Socket, connection: ProxyConnection): void {
    socket.setNoDelay(true)
    // A 'close' event always follows.
    socket.on('error', () => {})
    socket.on('end', () => pipe.end(() => other.end()))
    socket.on('close', (hadError) => {
      pipe.end(() => (hadError ? other.resetAndDestroy() : other.destroySoon()))
      if (other.destroyed) this.#openConnections.delete(connection)
    })
  }
}
