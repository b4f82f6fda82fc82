/** A proxy that makes a SQL client receive the replies to other queries, as a faulty driver does. */

import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import fc from 'fast-check'
import { HOST } from '../../../scripts/servers/postgres-server.mjs'

/** What happens to one reply. The server has executed the request in any case. */
export type ReplyFault =
  | { readonly kind: 'none' | 'drop' | 'repeat' | 'swap' }
  /** Drops the reply, and repeats an earlier one in its place. */
  | { readonly kind: 'replace'; readonly age: number }
  | { readonly kind: 'cut'; readonly percent: number }

export const anyReplyFault: fc.Arbitrary<ReplyFault> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('replace' as const), age: fc.nat(3) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('drop' as const, 'repeat' as const, 'swap' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('cut' as const), percent: fc.nat(99) }) },
)
export const NO_FAULT: ReplyFault = { kind: 'none' }

/** The start of the message with which PostgreSQL ends a reply. One byte follows. */
const READY_FOR_QUERY = Buffer.from('Z\0\0\0\x05')
/** After a fault, a client may wait for a reply that never comes. Its connection is cut after this long, to spare a test the timeouts. */
const DAMAGED_LIFE_MS = 100

interface Link {
  readonly client: Socket
  held?: Buffer | undefined
  cutTimer?: NodeJS.Timeout
}

export class ReplyProxy {
  /** For the next replies, on any connection. A reply during the login of PostgreSQL takes none. */
  faults: ReplyFault[] = []
  private readonly history: Buffer[] = []
  private readonly clients = new Set<Socket>()
  private readonly listener = createServer({ noDelay: true }, (client) => this.accept(client))

  private constructor(
    private readonly target: URL,
    private readonly isPostgres = target.protocol.startsWith('postgres'),
  ) {}

  static async start(url: string): Promise<ReplyProxy> {
    const proxy = new ReplyProxy(new URL(url))
    await once(proxy.listener.listen(0, HOST), 'listening')
    return proxy
  }

  get url(): string {
    const url = new URL(this.target)
    url.port = `${(this.listener.address() as AddressInfo).port}`
    return url.href
  }

  [Symbol.dispose](): void {
    this.listener.close()
    for (const client of this.clients) client.destroy()
  }

  private accept(client: Socket): void {
    const server = connect({ port: Number(this.target.port), host: HOST, noDelay: true })
    const link: Link = { client }
    let isLoggedIn = !this.isPostgres
    this.clients.add(client)
    client.on('error', () => {})
    server.on('error', () => {})
    server.on('close', () => client.destroy())
    client.on('close', () => {
      clearTimeout(link.cutTimer)
      this.clients.delete(client)
      server.destroy()
    })

    client.on('data', (chunk) => server.write(chunk))
    server.on('data', (chunk: Buffer) => {
      for (const reply of splitReplies(chunk)) {
        const isNotification = this.isPostgres && reply.toString('latin1', 0, 1) === 'A'
        if (isLoggedIn && !isNotification) {
          this.forward(link, reply)
        } else {
          client.write(reply)
        }
        isLoggedIn ||= reply.includes(READY_FOR_QUERY)
      }
    })
  }

  private forward(link: Link, reply: Buffer): void {
    const { client, held } = link
    if (!client.writable) return
    const fault = this.faults.shift() ?? NO_FAULT
    link.held = fault.kind === 'swap' ? reply : undefined
    client.write(Buffer.concat([...this.getSubstitutes(reply, fault), ...(held === undefined ? [] : [held])]))
    this.history.push(reply)

    if (fault.kind === 'cut') {
      client.end()
    } else if (fault.kind !== 'none') {
      link.cutTimer ??= setTimeout(() => client.destroy(), DAMAGED_LIFE_MS)
    }
  }

  private getSubstitutes(reply: Buffer, fault: ReplyFault): Buffer[] {
    switch (fault.kind) {
      case 'none':
        return [reply]
      case 'drop':
      case 'swap':
        return []
      case 'repeat':
        return [reply, reply]
      case 'replace':
        return [this.history.at(-1 - fault.age) ?? reply]
      case 'cut':
        return [reply.subarray(0, Math.floor((reply.length * fault.percent) / 100))]
    }
  }
}

/** The replies of these tests are small, so none spans chunks. Those of MySQL have a chunk each, because its clients do not pipeline. */
function splitReplies(chunk: Buffer): Buffer[] {
  const index = chunk.indexOf(READY_FOR_QUERY)
  const end = index + READY_FOR_QUERY.length + 1
  if (index < 0 || end >= chunk.length) return [chunk]
  return [chunk.subarray(0, end), ...splitReplies(chunk.subarray(end))]
}
