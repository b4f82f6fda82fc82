/**
 * Messages between the processes of a machine, over sockets in the folder of the locks. They only save time, because waiters also ask
 * regularly. When a connection ends, its process may have ended too.
 *
 * Each line is a message. A process that connects first sends its id, so that the other can answer over the same connection. What is
 * written to an open connection arrives even if this process ends at once.
 */

import { closeSync, openSync, rmSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { clearTimeout, setTimeout } from '../../util/time/native-timers.js'
import { copyDirectoryPermissions } from './directory.js'

/** The longest path of a socket: systems other than Linux, which has 108 bytes, have 104 with the NUL at the end. */
const LONGEST_BYTES = 103
/** How much may wait for a process that does not read, and how long a line may be. */
const MOST_BYTES = 1_048_576
/** How long {@link PeerSockets.flush} waits for a process that does not read. */
const SEND_MS = 20

export class PeerSockets {
  private server: Server | undefined
  private folderHandle: number | undefined
  /** By the id of the process at the other end. */
  private readonly links = new Map<string, Socket>()
  private readonly sockets = new Set<Socket>()

  constructor(
    private readonly folder: string,
    private readonly id: string,
    private readonly heard: (line: string) => void,
    /** Called when the connection to a process ends or fails. */
    private readonly lost: (id: string) => void,
  ) {}

  /** Begins to receive messages. @param problem called if that fails, so that waiters here can't be woken */
  listen(problem: (error: Error) => void): void {
    this.server?.close()
    const server = createServer((socket) => this.converse(socket))
    server.on('error', problem)
    // In a worker of Node's cluster module, the primary process would listen otherwise, and would seem to be this one.
    server.listen({ path: this.pathOf(this.id), exclusive: true })
    server.unref()
    if (process.platform !== 'win32') copyDirectoryPermissions(this.folder, this.pathOf(this.id))
    this.server = server
  }

  /** Returns the connection that there is, or makes one. */
  connect(id: string): Socket {
    const present = this.links.get(id)
    if (present !== undefined) return present
    const socket = connect(this.pathOf(id))
    this.links.set(id, socket)
    this.converse(socket, id)
    socket.write(`${this.id}\n`)
    return socket
  }

  /** Whether somebody listens there at this moment. */
  isReachable(id: string): Promise<boolean> {
    return new Promise((resolve) => {
      const socket = connect(this.pathOf(id))
      socket.on('connect', () => {
        resolve(true)
        socket.destroy()
      })
      // EAGAIN: the listener's backlog is full, as it may be while that process is stopped.
      socket.on('error', ({ code }: NodeJS.ErrnoException) => resolve(code === 'EAGAIN'))
    })
  }

  send(id: string, line: string): void {
    const socket = this.connect(id)
    if (socket.writableLength < MOST_BYTES) socket.write(`${line}\n`)
  }

  /** Resolves when all messages have been written, also those for connections that are still being made. {@link close} would lose them. */
  async flush(): Promise<void> {
    const sending = [...this.sockets].filter((socket) => socket.writableLength > 0)
    if (sending.length === 0) return
    const written = sending.map((socket) => new Promise((resolve) => socket.write('', resolve)))
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, SEND_MS)
      void Promise.all(written).then(() => {
        clearTimeout(timer)
        resolve()
      })
    })
  }

  close(isTidy: boolean): void {
    // This also deletes the socket's file, unless the process is exiting: `forget` is for that.
    this.server?.close()
    for (const socket of this.sockets) socket.removeAllListeners('close').destroy()
    this.sockets.clear()
    this.links.clear()
    if (isTidy) this.removeSocketFile(this.id)
    if (this.folderHandle !== undefined) closeSync(this.folderHandle)
    this.folderHandle = undefined
  }

  /** Deletes the socket of a process that has ended. */
  removeSocketFile(id: string): void {
    if (process.platform !== 'win32') rmSync(this.pathOf(id), { force: true })
  }

  /** Reads messages from a socket. @param id the process at the other end; undefined: its first line says so */
  private converse(socket: Socket, id?: string): void {
    let peer = id
    let rest = ''
    this.sockets.add(socket)
    // Other processes must not keep this one alive.
    socket.unref()
    socket.setEncoding('utf8')
    socket.on('error', () => {})
    socket.on('close', () => {
      this.sockets.delete(socket)
      if (peer === undefined) return
      if (this.links.get(peer) === socket) this.links.delete(peer)
      this.lost(peer)
    })
    socket.on('data', (text) => {
      const lines = (rest + text).split('\n')
      rest = lines.pop() as string
      if (rest.length > MOST_BYTES) socket.destroy()
      if (peer === undefined && lines.length > 0) {
        peer = lines.shift() as string
        if (!this.links.has(peer)) this.links.set(peer, socket)
      }
      for (const line of lines) this.heard(line)
    })
  }

  private pathOf(id: string): string {
    if (process.platform === 'win32') return `\\\\.\\pipe\\halocksmith-${id}`
    const path = join(this.folder, `${id}.sock`)
    if (Buffer.byteLength(path) <= LONGEST_BYTES) return path
    if (process.platform !== 'linux') return join(tmpdir(), `halocksmith-${id}.sock`)
    // On Linux an open folder also has a short path.
    this.folderHandle ??= openSync(this.folder, 'r')
    return `/proc/self/fd/${this.folderHandle}/${id}.sock`
  }
}
