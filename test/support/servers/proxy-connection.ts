import { connect, type Socket } from 'node:net'
import { type Reply, ReplyError, RespParser } from '../../../scripts/servers/resp.mjs'
import { ProxyPipe } from './proxy-pipe.js'

/** A command that a client sent through the proxy. */
export interface ProxiedCommand {
  /** In uppercase, such as `EVALSHA`. */
  readonly name: string
  readonly args: readonly string[]
  /** The id of the connection that carried the command, starting at 1. */
  readonly connectionId: number
}

/**
 * What the proxy does with a command and its connection.
 *
 * - `pass`: forwards the command
 * - `cut before`: resets the connection before the command reaches the server
 * - `cut after`: lets the server execute the command, then drops the reply and resets the connection
 * - `hole before`: black-holes the connection until `heal`, before the command reaches the server
 * - `hole after`: lets the server execute the command, then black-holes the connection from the reply on, until `heal`
 */
export type CommandAction = 'pass' | 'cut before' | 'cut after' | 'hole before' | 'hole after'

/** How a black-holed connection recovers. */
export type HealMode = 'late' | 'lost' | 'reset'

/** The callbacks through which a connection consults the proxy. */
export interface ProxyHooks {
  /** Called for every command. Returning a promise delays this command and all later ones. */
  getAction(command: ProxiedCommand): CommandAction | Promise<CommandAction>
  /** Called for every Pub/Sub message. It may call `deliver` at any time and any number of times. */
  onPush(deliver: () => void): void
  readonly repliesHeld: boolean
  onClosed(link: ProxyConnection): void
}

const MESSAGE_TYPES = new Set(['MESSAGE', 'PMESSAGE', 'SMESSAGE'])
const SUBSCRIPTION_COMMAND = /^[PS]?(UN)?SUBSCRIBE$/

interface PendingCommand {
  readonly command: ProxiedCommand
  readonly fate: CommandAction
  repliesLeft: number
}

/** One proxied connection. It parses frames, matches replies to commands, and forwards, holds or drops them. */
export class ProxyConnection {
  readonly server: Socket
  readonly #toServer: ProxyPipe
  readonly #toClient: ProxyPipe
  readonly #pending: PendingCommand[] = []
  readonly #subscriptions = new Set<string>()
  #commands: { command: ProxiedCommand; bytes: Buffer }[] = []
  #isProcessing = false
  #heldReplies: Buffer[] = []
  #silent = false
  #cut = false
  #resp3 = false

  constructor(
    readonly id: number,
    readonly client: Socket,
    target: { host: string; port: number },
    private readonly hooks: ProxyHooks,
  ) {
    this.server = connect({ ...target, allowHalfOpen: true })
    this.#toServer = new ProxyPipe((bytes) => this.server.write(bytes))
    this.#toClient = new ProxyPipe((bytes) => this.client.write(bytes))
    const commands = new RespParser()
    const replies = new RespParser()
    client.on('data', (chunk) => commands.push(chunk, (value, _kind, bytes) => this.onCommand(value, bytes)))
    this.server.on('data', (chunk) => replies.push(chunk, (value, kind, bytes) => this.onReply(value, kind, bytes)))
    this.forwardClose(client, this.#toServer, this.server)
    this.forwardClose(this.server, this.#toClient, client)
  }

  /** Whether the connection is subscribed to a channel. */
  get subscribed(): boolean {
    return this.#subscriptions.size > 0
  }

  setShaping(toServerMs: number, toClientMs: number, bytesPerSecond: number): void {
    Object.assign(this.#toServer, { delayMs: toServerMs, bytesPerSecond })
    Object.assign(this.#toClient, { delayMs: toClientMs, bytesPerSecond })
  }

  /** Resets both sides of the connection. Data in flight is lost. */
  reset(): void {
    this.#cut = true
    this.#toServer.stop()
    this.#toClient.stop()
    this.client.resetAndDestroy()
    this.server.resetAndDestroy()
  }

  /** Holds all traffic in both directions, without notifying either side. */
  blackHole(): void {
    this.#silent = true
    this.#toServer.hold()
    this.#toClient.hold()
  }

  heal(mode: HealMode): void {
    if (!this.#silent) return
    if (mode === 'reset') return this.reset()
    if (mode === 'lost') {
      this.#toClient.discard()
      // The server will not reply to commands that it never received.
      const lost = this.#toServer.discard()
      this.#pending.splice(this.#pending.length - lost)
    }
    this.#silent = false
    this.#toServer.release()
    this.#toClient.release()
  }

  releaseReplies(): void {
    for (const bytes of this.#heldReplies.splice(0)) this.#toClient.push(bytes)
  }

  private onCommand(value: Reply, bytes: Buffer): void {
    // Ignore the rest of a chunk whose earlier command caused a reset.
    if (this.#cut) return
    const [name = '', ...args] = [value].flat().map(String)
    this.#commands.push({ command: { name: name.toUpperCase(), args, connectionId: this.id }, bytes })
    if (!this.#isProcessing) void this.processCommands()
  }

  /** Processes the commands in order. Waits only if a rule returns a promise. */
  private async processCommands(): Promise<void> {
    this.#isProcessing = true
    for (let next = this.#commands.shift(); next; next = this.#commands.shift()) {
      const decision = this.hooks.getAction(next.command)
      const action = typeof decision === 'string' ? decision : await decision
      if (action === 'cut before') {
        this.#commands = []
        this.reset()
        break
      }
      if (action === 'hole before') this.blackHole()
      if (next.command.name === 'HELLO') this.#resp3 = next.command.args[0] === '3'
      this.#pending.push({ command: next.command, fate: action, repliesLeft: this.countReplies(next.command) })
      this.#toServer.push(next.bytes)
    }
    this.#isProcessing = false
  }

  private onReply(value: Reply, kind: string, bytes: Buffer): void {
    if (this.#cut) return
    const next = this.#pending[0]
    const type = this.getPubSubType(value, kind, next)
    if (MESSAGE_TYPES.has(type)) return this.hooks.onPush(() => this.client.destroyed || this.#toClient.push(bytes))
    if (SUBSCRIPTION_COMMAND.test(type)) this.trackSubscription(type, value[1])
    // The server also sends unsolicited unsubscribe messages when a slot moves.
    const repliedTo = type === '' || type === next?.command.name ? next : undefined
    if (repliedTo && (--repliedTo.repliesLeft === 0 || value instanceof ReplyError)) this.#pending.shift()
    if (repliedTo?.fate === 'cut after') return this.reset()
    if (repliedTo?.fate === 'hole after') this.blackHole()
    if (this.hooks.repliesHeld || this.#heldReplies.length > 0) this.#heldReplies.push(bytes)
    else this.#toClient.push(bytes)
  }

  /** Returns the uppercase type of a Pub/Sub frame, which RESP2 sends as a plain array, or an empty string for a regular reply. */
  private getPubSubType(value: Reply, kind: string, next: PendingCommand | undefined): string {
    const isSubscriber = this.subscribed || SUBSCRIPTION_COMMAND.test(next?.command.name ?? '')
    const possible = kind === '>' || (kind === '*' && !this.#resp3 && isSubscriber)
    const type = possible && Array.isArray(value) ? String(value[0]).toUpperCase() : ''
    return kind === '>' || MESSAGE_TYPES.has(type) || SUBSCRIPTION_COMMAND.test(type) ? type : ''
  }

  private countReplies({ name, args }: ProxiedCommand): number {
    if (!SUBSCRIPTION_COMMAND.test(name)) return 1
    const ofKind = [...this.#subscriptions].filter((entry) => entry.startsWith(`${subscriptionKind(name)} `)).length
    return Math.max(1, args.length || ofKind)
  }

  private trackSubscription(type: string, channel: unknown): void {
    const entry = `${subscriptionKind(type)} ${channel}`
    if (type.includes('UNSUB')) this.#subscriptions.delete(entry)
    else this.#subscriptions.add(entry)
  }

  /** Propagates the end or the reset of `socket` to `other`, after the bytes that are still in flight. */
  private forwardClose(socket: Socket, pipe: ProxyPipe, other: Socket): void {
    socket.setNoDelay(true)
    // Errors are handled in 'close', which always follows.
    socket.on('error', () => {})
    socket.on('end', () => pipe.end(() => other.end()))
    socket.on('close', (hadError) => {
      pipe.end(() => (hadError ? other.resetAndDestroy() : other.destroySoon()))
      if (other.destroyed) {
        this.#toServer.stop()
        this.#toClient.stop()
        this.hooks.onClosed(this)
      }
    })
  }
}

/** Returns `P`, `S` or an empty string: patterns, shard channels and channels have separate namespaces. */
function subscriptionKind(type: string): string {
  return type.replace(/(UN)?SUBSCRIBE$/, '')
}
