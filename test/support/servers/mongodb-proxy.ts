/**
 * A proxy that knows MongoDB's messages, so that a test can decide what a client receives as the reply to a command. It listens on a Unix
 * socket, whose small buffer lets it stall the write of a command.
 */

import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { BSON, type Document } from 'mongodb'
import { onTestFinished } from 'vitest'
import { createTempDir } from '../file/temp-dir.js'

const HOST = '127.0.0.1'
const OP_MSG = 2_013
/** The header, the flags and the kind of the first section. */
const BODY_OFFSET = 21

export interface Exchange {
  readonly command: Document
  /** The message with which the server has replied. */
  readonly reply: Buffer
  /** The connection to the client. */
  readonly socket: Socket
  /** Sends a message as the reply to this command. Its header says so, as after a mix-up inside a driver that checks headers. */
  send(message: Buffer): void
}

export class MongodbProxy {
  /** Gets the replies to logins, and to all commands with a session. The driver's handshakes and monitoring have none. */
  onReply: (exchange: Exchange) => void = forward
  /** Called when a message begins to arrive from a client. */
  onRequestStart: (lengthBytes: number, socket: Socket) => void = () => {}
  /** Delays the replies from which the driver takes its round-trip time. */
  monitoringDelayMs = 0
  monitoringReplyCount = 0
  private readonly path = join(createTempDir(), 'proxy.sock')
  readonly url = `mongodb://${encodeURIComponent(this.path)}/app?directConnection=true`
  private readonly sockets = new Set<Socket>()

  /** Starts a proxy that is closed when the test ends. */
  static async start(targetPort: number): Promise<MongodbProxy> {
    const proxy = new MongodbProxy()
    const server = createServer((client) => proxy.relay(client, connect({ port: targetPort, host: HOST, noDelay: true })))
    await once(server.listen(proxy.path), 'listening')
    onTestFinished(() => {
      server.close()
      for (const socket of proxy.sockets) socket.destroy()
    })
    return proxy
  }

  /** Answers the next matching command with `message`, after the server has executed it. */
  replaceNext(matches: (command: Document) => boolean, message: Buffer): void {
    this.onReply = (exchange) => {
      if (!matches(exchange.command)) return forward(exchange)
      this.onReply = forward
      exchange.send(message)
    }
  }

  /** Resolves to the reply to the first matching command of `work`. */
  async record(matches: (command: Document) => boolean, work: () => Promise<unknown>): Promise<Buffer> {
    let recorded: Buffer | undefined
    this.onReply = (exchange) => {
      if (matches(exchange.command)) recorded ??= exchange.reply
      forward(exchange)
    }
    await work()
    this.onReply = forward
    if (recorded === undefined) throw new Error('no command matched')
    return recorded
  }

  private relay(client: Socket, server: Socket): void {
    for (const socket of [client, server]) {
      this.sockets.add(socket)
      socket.on('error', () => {})
      socket.on('close', () => {
        this.sockets.delete(socket)
        client.destroy()
        server.destroy()
      })
    }

    const commands = new Map<number, Document>()
    const onRequest = (request: Buffer) => {
      const command = request.readInt32LE(12) === OP_MSG ? BSON.deserialize(request.subarray(BODY_OFFSET), SECTION_OPTIONS) : {}
      if (command.lsid !== undefined || command.saslStart) commands.set(request.readInt32LE(4), command)
      server.write(request)
    }
    readMessages(client, onRequest, (lengthBytes) => this.onRequestStart(lengthBytes, client))

    readMessages(server, (reply) => {
      const requestId = reply.readInt32LE(8)
      const command = commands.get(requestId)
      if (command === undefined) return this.forwardMonitoring(reply, client)

      commands.delete(requestId)
      const send = (message: Buffer) => {
        const copy = Buffer.from(message)
        copy.writeInt32LE(requestId, 8)
        client.write(copy)
      }
      this.onReply({ command, reply, socket: client, send })
    })
  }

  private forwardMonitoring(reply: Buffer, client: Socket): void {
    setTimeout(() => {
      this.monitoringReplyCount++
      client.write(reply)
    }, this.monitoringDelayMs).unref()
  }
}

/** Further sections can follow the command. */
const SECTION_OPTIONS = { allowObjectSmallerThanBufferSize: true }

export function forward({ reply, send }: Exchange): void {
  send(reply)
}

/** Returns the message of a reply with this body. */
export function toMessage(body: Document): Buffer {
  const message = Buffer.concat([Buffer.alloc(BODY_OFFSET), BSON.serialize(body)])
  message.writeInt32LE(message.length, 0)
  message.writeInt32LE(OP_MSG, 12)
  return message
}

function readMessages(socket: Socket, onMessage: (message: Buffer) => void, onStart?: (lengthBytes: number) => void): void {
  let buffered = Buffer.alloc(0)
  socket.on('data', (chunk: Buffer) => {
    if (buffered.length === 0 && chunk.length >= 4) onStart?.(chunk.readInt32LE(0))
    buffered = Buffer.concat([buffered, chunk])
    while (buffered.length >= 4 && buffered.length >= buffered.readInt32LE(0)) {
      const lengthBytes = buffered.readInt32LE(0)
      onMessage(buffered.subarray(0, lengthBytes))
      buffered = buffered.subarray(lengthBytes)
    }
  })
}
