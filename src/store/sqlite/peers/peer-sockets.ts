/**
 * Messaging between the processes of a machine, over Unix domain sockets (named pipes on Windows). Messages only reduce latency,
 * because waiters also poll. A closed connection is a hint that the peer may have exited.
 *
 * Messages are newline-delimited. The connecting process first sends its id, so that the peer can reuse the connection in the other
 * direction. Data written to an open connection is delivered even if the sender exits immediately.
 */

import { connect, createServer, type Server, Socket } from 'node:net'
import { waitAtMost } from '../../../util/async/timeout.js'
import { yieldToEventLoop } from '../../../util/async/yielding.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import { hrtimeClock } from '../../../util/time/clock.js'
import { copyDirectoryPermissions } from '../directory/permissions.js'
import { ExternalSockets } from './external-sockets.js'
import { SocketPaths } from './socket-paths.js'

/** Limits both the write buffer for a peer that is not reading and the length of an incoming line. */
const MAX_BUFFER_BYTES = 1_048_576
/** How long {@link PeerSockets.flush} waits for a peer that is not reading. A few hundred messages fill a socket's buffer. */
const FLUSH_TIMEOUT_MS = 1_000
/** How long {@link PeerSockets.send} waits for a connection. The kernel normally completes it at once, even if the peer is blocked. */
const CONNECT_TIMEOUT_MS = 100
/** On Windows, how many peers can connect while this process is blocked. Any further peer cannot exit for up to 30 s. The default is 4. */
const PENDING_PIPE_INSTANCES = 128
/** An id becomes part of file names. */
const VALID_ID = /^[\w.-]+$/

/** `unknown` means that the peer has an external socket which this process cannot access. It has been asked to change that. */
export type SocketStatus = 'listening' | 'closed' | 'unknown'

export class PeerSockets {
  private server: Server | undefined
  private readonly paths: SocketPaths
  private readonly external: ExternalSockets | undefined
  private isExternal = false
  /** Of the socket or its link in the directory. Undefined if there is none. */
  private inode: number | undefined
  /** The connection to each peer, by process id. */
  private readonly connections = new Map<string, Socket>()
  private readonly sockets = new Set<Socket>()

  constructor(
    private readonly dir: string,
    private readonly id: string,
    private readonly onLine: (line: string) => void,
    /** Called when the connection to a peer closes or fails. */
    private readonly onDisconnect: (id: string) => void,
  ) {
    this.paths = new SocketPaths(dir, id)
    this.external = this.paths.usesFiles ? new ExternalSockets(dir, id) : undefined
  }

  /** Starts accepting connections. @param onError called if listening fails, in which case local waiters cannot be notified */
  listen(onError: (error: Error) => void): void {
    // If this fails, listening in the directory succeeds or reports its own error.
    this.isExternal = this.external?.tryCreate((path) => this.bind(path, () => {})) ?? false
    if (!this.isExternal) {
      this.external?.remove(this.id)
      const path = this.paths.getAddress(this.id)
      this.bind(path, onError)
      if (this.paths.usesFiles) copyDirectoryPermissions(this.dir, path)
    }
    this.paths.linkFallbackPath()
    this.inode = this.paths.readOwnInode()
  }

  /** Whether the socket or its link has been deleted from the directory, or replaced by a copy. */
  get isDeleted(): boolean {
    return this.inode !== this.paths.readOwnInode()
  }

  /** Whether {@link listen} must be called again, because the external socket was deleted or a peer cannot reach it. */
  get isStale(): boolean {
    return this.isExternal && !this.external?.isCurrent
  }

  /** Returns the existing connection to a peer, or opens one. */
  connect(id: string): Socket {
    const existing = this.connections.get(id)
    if (existing !== undefined) return existing
    const socket = this.open(id)
    this.connections.set(id, socket)
    this.attach(socket, id)
    socket.write(`${this.id}\n`)
    return socket
  }

  /** Checks whether a process is currently listening on the peer's socket. */
  getStatus(id: string): Promise<SocketStatus> {
    return new Promise((resolve) => {
      const socket = this.open(id, resolve)
      socket.on('connect', () => {
        resolve('listening')
        socket.destroy()
      })
    })
  }

  /** A new connection writes only in a later iteration of the event loop. In that case, returns a promise that resolves afterward. */
  send(id: string, line: string): Promise<void> | undefined {
    const socket = this.connect(id)
    if (socket.writableLength < MAX_BUFFER_BYTES) socket.write(`${line}\n`)
    return socket.connecting ? waitForWrites([socket], CONNECT_TIMEOUT_MS) : undefined
  }

  /** Resolves when all messages are written, including those on sockets that are still connecting. {@link close} would drop them. */
  async flush(): Promise<void> {
    const sending = [...this.sockets].filter((socket) => socket.writableLength > 0)
    if (sending.length > 0) await waitForWrites(sending, FLUSH_TIMEOUT_MS)
  }

  close(removeFile: boolean): void {
    if (this.isExternal) this.external?.remove(this.id)
    // This also unlinks a socket in the directory, except during process exit. `removeSocketFile` below covers that case.
    this.server?.close()
    for (const socket of this.sockets) socket.removeAllListeners('close').destroy()
    this.sockets.clear()
    this.connections.clear()
    if (removeFile) this.removeSocketFile(this.id)
    this.paths.close()
  }

  /** Deletes the socket file of a process that has exited. Never throws. */
  removeSocketFile(id: string): void {
    this.paths.remove(id)
    this.external?.remove(id)
  }

  private bind(path: string, onError: (error: Error) => void): void {
    this.server?.close()
    this.server = createServer((socket) => this.attach(socket))
    this.server.on('error', onError)
    // Without `exclusive`, the primary of a `node:cluster` would listen on behalf of this worker and be mistaken for it.
    withPendingPipeInstances(() => this.server?.listen({ path, exclusive: true }))
    this.server.unref()
  }

  /** Connects to a peer. @param onFailure receives what the failure says about the peer */
  private open(id: string, onFailure?: (status: SocketStatus) => void): Socket {
    const { external } = this
    const hasLink = external?.hasLink(id) === true
    const address = hasLink ? external.resolve(id) : this.paths.getAddress(id)
    const socket = address === undefined ? new Socket() : connect(address)
    const fail = (code?: string): void => {
      const status = this.classifyFailure(id, hasLink, code)
      onFailure?.(status)
    }
    if (address === undefined) {
      fail()
      return socket.destroy()
    }
    const onError = ({ code }: NodeJS.ErrnoException) => fail(code)
    return socket.on('error', onError).once('connect', () => socket.off('error', onError))
  }

  private classifyFailure(id: string, hadLink: boolean, code: string | undefined): SocketStatus {
    // The listener's backlog is full, as it may be while that process is stopped.
    if (code === 'EAGAIN') return 'listening'
    // ECONNRESET: the listener was closed while the connection was in its backlog, as happens during an exit.
    if (!hadLink || code === 'ECONNREFUSED' || code === 'ECONNRESET') return 'closed'
    // Other errors, such as EMFILE, would not be cured by moving the socket.
    if (code !== undefined && !['ENOENT', 'EACCES', 'EPERM'].includes(code)) return 'unknown'
    return this.external?.requestAccess(id) ? 'unknown' : 'closed'
  }

  /** Reads messages from a socket. @param id the peer's process id; if undefined, it is read from the first line */
  private attach(socket: Socket, id?: string): void {
    let peer = id
    let partialLine = ''
    this.sockets.add(socket)
    // Peers must not keep this process alive.
    socket.unref()
    socket.setEncoding('utf8')
    socket.on('error', () => {})
    socket.on('close', () => {
      this.sockets.delete(socket)
      if (peer === undefined) return
      if (this.connections.get(peer) === socket) this.connections.delete(peer)
      this.onDisconnect(peer)
    })
    socket.on('data', (chunk) => {
      const lines = (partialLine + chunk).split('\n')
      partialLine = lines.pop() as string
      if (partialLine.length > MAX_BUFFER_BYTES) socket.destroy()
      if (peer === undefined && lines.length > 0) {
        if (!VALID_ID.test(lines[0] as string)) return void socket.destroy()
        peer = lines.shift() as string
        if (!this.connections.has(peer)) this.connections.set(peer, socket)
      }
      for (const line of lines) this.onLine(line)
    })
  }
}

async function waitForWrites(sockets: readonly Socket[], timeoutMs: number): Promise<void> {
  const written = Promise.all(sockets.map((socket) => new Promise((resolve) => socket.write('', resolve))))
  await withProcessAlive(() => waitAtMost(timeoutMs, hrtimeClock, written))
  // Timers run before I/O. If this process was stalled, the timeout has fired before the sockets had a chance to connect and write.
  await yieldToEventLoop()
}

/** Node.js takes the number of pipe instances only from the environment, which it reads during `listen()`. */
function withPendingPipeInstances(listen: () => void): void {
  const { env } = process
  if (process.platform !== 'win32' || env.NODE_PENDING_PIPE_INSTANCES !== undefined) return listen()
  env.NODE_PENDING_PIPE_INSTANCES = String(PENDING_PIPE_INSTANCES)
  try {
    listen()
  } finally {
    delete env.NODE_PENDING_PIPE_INSTANCES
  }
}
