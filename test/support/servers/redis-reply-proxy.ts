/** A proxy in front of Redis that tampers with replies, so that a correct client library behaves like one that mixes them up. */

import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'
import { RespParser } from '../../../scripts/servers/resp.mjs'

/**
 * - `drop`: each command receives the reply to the next
 * - `repeat`: each command receives the reply to the previous
 * - `swap`: this reply and the next change places
 * - `cutAt`: the connection is closed after this many bytes of the reply
 * - `replaceWith`: the command receives this frame, as if it were swapped with the reply to a command of the application
 */
export type ReplyFault = 'drop' | 'repeat' | 'swap' | { readonly cutAt: number } | { readonly replaceWith: string }

export interface ProxiedReply {
  readonly command: readonly string[]
  readonly bytes: Buffer
  /** Whether the application has used this connection: see {@link APP_KEY}. */
  readonly isShared: boolean
}

/** A command with a key that begins like this marks its connection as the application's. */
export const APP_KEY = 'app:'

export class RedisReplyProxy {
  /** Returns the fault for a reply, if any. */
  getFault: (reply: ProxiedReply) => ReplyFault | undefined = () => undefined
  readonly #sockets = new Set<Socket>()
  readonly #listener: Server

  private constructor(targetPort: number) {
    this.#listener = createServer({ noDelay: true }, (client) => this.#forward(client, targetPort))
  }

  /** Starts a proxy that is closed when the test ends. */
  static async start(target: { readonly port: number }): Promise<RedisReplyProxy> {
    const proxy = await RedisReplyProxy.listen(target)
    onTestFinished(() => proxy.close())
    return proxy
  }

  /** Starts a proxy that the caller closes. */
  static async listen(target: { readonly port: number }): Promise<RedisReplyProxy> {
    const proxy = new RedisReplyProxy(target.port)
    await new Promise<void>((resolve) => proxy.#listener.listen(0, '127.0.0.1', resolve))
    return proxy
  }

  get port(): number {
    return (this.#listener.address() as AddressInfo).port
  }

  /** Applies a fault to the next reply that matches, and resolves at that moment. Any further faults apply to the replies after it. */
  once(matches: (reply: ProxiedReply) => boolean, fault: ReplyFault, ...furtherFaults: ReplyFault[]): Promise<void> {
    return new Promise((resolve) => {
      this.getFault = (reply) => {
        if (!matches(reply)) return undefined
        this.getFault = () => furtherFaults.shift()
        resolve()
        return fault
      }
    })
  }

  closeConnections(): void {
    for (const socket of this.#sockets) socket.destroy()
  }

  close(): void {
    this.#listener.close()
    this.closeConnections()
  }

  #forward(client: Socket, port: number): void {
    const server = connect({ port, host: '127.0.0.1', noDelay: true })
    for (const socket of [client, server]) {
      this.#sockets.add(socket)
      socket.on('error', () => {}).on('close', () => this.#sockets.delete(socket))
    }
    client.on('close', () => server.destroy())
    server.on('close', () => client.end())

    const commands: string[][] = []
    let isShared = false
    let isSubscribed = false
    const commandParser = new RespParser()
    client.on('data', (chunk) => {
      commandParser.push(chunk, (command: string[]) => {
        commands.push(command)
        isShared ||= command.some((arg) => arg.startsWith(APP_KEY))
        isSubscribed ||= /subscribe$/i.test(command[0] ?? '')
      })
      server.write(chunk)
    })

    // The client never gets more replies than it has sent commands, which some libraries would not survive.
    const backlog: Buffer[] = []
    let swapped: Buffer | undefined
    const replyParser = new RespParser()
    const onReply = (_: unknown, _kind: string, bytes: Buffer): void => {
      if (client.writableEnded) return
      const command = commands.shift() ?? []
      const fault = isSubscribed ? undefined : this.getFault({ command, bytes, isShared })
      if (fault === 'drop') return
      if (fault === 'swap' && swapped === undefined) {
        swapped = bytes
        return
      }
      if (typeof fault === 'object' && 'cutAt' in fault) {
        client.end(bytes.subarray(0, fault.cutAt))
        server.destroy()
        return
      }

      backlog.push(typeof fault === 'object' ? Buffer.from(fault.replaceWith) : bytes)
      if (fault === 'repeat') backlog.push(bytes)
      if (swapped !== undefined) backlog.push(swapped)
      client.write(Buffer.concat(backlog.splice(0, swapped === undefined ? 1 : 2)))
      swapped = undefined
    }
    server.on('data', (chunk) => replyParser.push(chunk, onReply))
  }
}
