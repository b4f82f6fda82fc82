import { createServer, type Server } from 'node:net'
import { onTestFinished } from 'vitest'
import { freePort } from '../../../scripts/servers/redis-server.mjs'
import { type CommandAction, type HealMode, type ProxiedCommand, ProxyConnection, type ProxyHooks } from './proxy-connection.js'

export type { CommandAction, HealMode, ProxiedCommand, ProxyConnection } from './proxy-connection.js'

/** Matches commands by name, by a pattern on the space-separated command (`/^EVALSHA \w+ 3 /`), or by a predicate. */
export type CommandMatch = string | RegExp | ((command: ProxiedCommand) => boolean)

/** A rule created by {@link RedisProxy.onCommand}. */
export interface CommandRule {
  /** Number of commands that the rule was applied to. */
  readonly hits: number
  /** Resolves to the `count`th matching command, by default the first. Resolves immediately if it has already been seen. */
  hit(count?: number): Promise<ProxiedCommand>
  off(): void
}

type ConnectionFilter = (connection: ProxyConnection) => boolean

/**
 * Starts a proxy in front of a server that speaks RESP2 or RESP3 without TLS. Inside a test it is closed when the test ends; elsewhere
 * call `close()`.
 */
export async function startProxy(target: { host?: string; port: number }): Promise<RedisProxy> {
  const proxy = new RedisProxy({ host: target.host ?? '127.0.0.1', port: target.port }, await freePort())
  await proxy.accept()
  try {
    onTestFinished(() => proxy.close())
  } catch {
    // Not inside a test: the caller closes it.
  }
  return proxy
}

/** A proxy between clients and a Redis server, for injecting network faults. */
export class RedisProxy implements ProxyHooks {
  readonly host = '127.0.0.1'
  /** The open connections, oldest first. */
  readonly connections = new Set<ProxyConnection>()
  /** Number of commands seen, by uppercase name. */
  commands: Record<string, number> = {}
  repliesHeld = false
  /** Number of Pub/Sub messages seen and dropped. */
  pushes = { seen: 0, dropped: 0 }
  #listener: Server | undefined
  #lastConnectionId = 0
  #rules: Rule[] = []
  #shaping: [toServerMs: number, toClientMs: number, bytesPerSecond: number] = [0, 0, Number.POSITIVE_INFINITY]
  #isBlackHole = false
  #pushesToDrop = 0
  #pushCopies = 1
  #pushDelayMs = 0
  #heldPushes: (() => void)[] | undefined

  constructor(
    private target: { host: string; port: number },
    /** Stays the same across `refuse` and `accept`. */
    readonly port: number,
  ) {}

  get url(): string {
    return `redis://${this.host}:${this.port}`
  }

  /** Routes new connections to another server, as after a DNS or load balancer failover. Open connections are not affected. */
  routeTo(target: { host: string; port: number }): void {
    this.target = target
  }

  /** Resets all connections, or those matching `filter`. Clients can reconnect immediately, unless {@link refuse} was called. */
  resetConnections(filter: ConnectionFilter = () => true): void {
    for (const connection of this.matching(filter)) connection.reset()
  }

  /** Refuses new connections, like a host with no server running. Open connections are not affected: see {@link resetConnections}. */
  refuse(): void {
    this.#listener?.close()
    this.#listener = undefined
  }

  /** Accepts connections again, on the same port. */
  async accept(): Promise<void> {
    if (this.#listener) return
    const listener = createServer({ allowHalfOpen: true }, (client) => {
      const connection = new ProxyConnection(++this.#lastConnectionId, client, this.target, this)
      this.connections.add(connection)
      connection.setShaping(...this.#shaping)
      if (this.#isBlackHole) connection.blackHole()
    })
    this.#listener = listener
    await new Promise<void>((resolve, reject) => listener.once('error', reject).listen(this.port, this.host, resolve))
  }

  /**
   * Holds all traffic in both directions, without sending FIN or RST. Without `filter` this includes new connections, which are accepted,
   * as the kernel would do, and then stay silent.
   */
  blackHole(filter?: ConnectionFilter): void {
    if (!filter) this.#isBlackHole = true
    for (const connection of this.matching(filter ?? (() => true))) connection.blackHole()
  }

  /**
   * Ends a black hole caused by {@link blackHole} or a `hole` rule. The held data arrives `late` (the default, like a TCP retransmission),
   * or it is `lost` and the connection continues with new data, or the connection is `reset`.
   */
  heal(mode: HealMode = 'late'): void {
    this.#isBlackHole = false
    for (const connection of [...this.connections]) connection.heal(mode)
  }

  /** Buffers replies, in order, until {@link releaseReplies}. Pub/Sub messages are still forwarded. */
  holdReplies(): void {
    this.repliesHeld = true
  }

  releaseReplies(): void {
    this.repliesHeld = false
    for (const connection of this.connections) connection.releaseReplies()
  }

  /**
   * Lets the server execute the next `times` matching commands, but drops their replies. TCP cannot lose data in the middle of a stream,
   * so the connection is also reset (`by: 'cut'`, the default) or black-holed (`'hole'`).
   */
  dropReplies(match: CommandMatch, options: { times?: number; by?: 'cut' | 'hole' } = {}): CommandRule {
    return this.onCommand(match, options.by === 'hole' ? 'hole after' : 'cut after', { times: options.times ?? 1 })
  }

  /**
   * Adds a rule for matching commands: either a fixed {@link CommandAction} or a function that is called for each command. The function may be
   * asynchronous, for example to stop a process or kill the server, and the command waits for it. The oldest matching rule applies.
   *
   * @param options `times`: the number of commands to apply the rule to; default: all, until `off()` is called
   */
  onCommand(
    match: CommandMatch,
    action: CommandAction | ((command: ProxiedCommand) => CommandAction | Promise<CommandAction>),
    options: { times?: number } = {},
  ): CommandRule {
    const rule = new Rule(match, action, options.times ?? Number.POSITIVE_INFINITY, () => {
      this.#rules = this.#rules.filter((other) => other !== rule)
    })
    this.#rules.push(rule)
    return rule
  }

  /** Drops the next `count` Pub/Sub messages, by default all. */
  dropPushes(count = Number.POSITIVE_INFINITY): void {
    this.#pushesToDrop = count
  }

  /** Delivers every Pub/Sub message `copies` times. */
  duplicatePushes(copies = 2): void {
    this.#pushCopies = copies
  }

  /** Delays every Pub/Sub message, without delaying replies. */
  delayPushes(delayMs: number): void {
    this.#pushDelayMs = delayMs
  }

  /** Buffers Pub/Sub messages until {@link releasePushes}. Replies are still forwarded. */
  holdPushes(): void {
    this.#heldPushes ??= []
  }

  get heldPushes(): number {
    return this.#heldPushes?.length ?? 0
  }

  /** @param order `reversed` delivers the last message first */
  releasePushes(order: 'kept' | 'reversed' = 'kept'): void {
    const held = this.#heldPushes ?? []
    this.#heldPushes = undefined
    for (const deliver of order === 'kept' ? held : held.reverse()) deliver()
  }

  /** Delays all further traffic, equally in both directions or separately for each. */
  delay(delayMs: number | { toServerMs?: number; toClientMs?: number }): void {
    const { toServerMs = 0, toClientMs = 0 } = typeof delayMs === 'number' ? { toServerMs: delayMs, toClientMs: delayMs } : delayMs
    this.setShaping(toServerMs, toClientMs, this.#shaping[2])
  }

  /** Limits the bandwidth of each connection, in each direction. */
  throttle(bytesPerSecond: number): void {
    this.setShaping(this.#shaping[0], this.#shaping[1], bytesPerSecond)
  }

  /** Removes all rules and faults, delivers everything that was held, and accepts connections again. */
  async clearFaults(): Promise<void> {
    this.#rules = []
    this.setShaping(0, 0, Number.POSITIVE_INFINITY)
    this.dropPushes(0)
    this.duplicatePushes(1)
    this.delayPushes(0)
    this.heal()
    this.releaseReplies()
    this.releasePushes()
    await this.accept()
  }

  /** Closes the proxy and resets all connections. */
  close(): void {
    this.refuse()
    this.resetConnections()
  }

  getAction(command: ProxiedCommand): CommandAction | Promise<CommandAction> {
    this.commands[command.name] = (this.commands[command.name] ?? 0) + 1
    return this.#rules.find((rule) => rule.matches(command))?.apply(command) ?? 'pass'
  }

  onPush(deliver: () => void): void {
    this.pushes.seen++
    if (this.#pushesToDrop > 0) {
      this.#pushesToDrop--
      this.pushes.dropped++
      return
    }
    for (let copy = 0; copy < this.#pushCopies; copy++) {
      if (this.#heldPushes) this.#heldPushes.push(deliver)
      else if (this.#pushDelayMs > 0) setTimeout(deliver, this.#pushDelayMs).unref()
      else deliver()
    }
  }

  onClosed(connection: ProxyConnection): void {
    this.connections.delete(connection)
  }

  private setShaping(...shaping: [number, number, number]): void {
    this.#shaping = shaping
    for (const connection of this.connections) connection.setShaping(...shaping)
  }

  /** Returns a copy, because acting on a connection may remove it from the set. */
  private matching(filter: ConnectionFilter): ProxyConnection[] {
    return [...this.connections].filter(filter)
  }
}

class Rule implements CommandRule {
  readonly #seen: ProxiedCommand[] = []
  #waiting: { count: number; resolve: (command: ProxiedCommand) => void }[] = []

  constructor(
    private readonly match: CommandMatch,
    private readonly action: CommandAction | ((command: ProxiedCommand) => CommandAction | Promise<CommandAction>),
    private readonly times: number,
    readonly off: () => void,
  ) {}

  get hits(): number {
    return this.#seen.length
  }

  hit(count = 1): Promise<ProxiedCommand> {
    const seen = this.#seen[count - 1]
    return seen ? Promise.resolve(seen) : new Promise((resolve) => this.#waiting.push({ count, resolve }))
  }

  matches(command: ProxiedCommand): boolean {
    if (typeof this.match === 'function') return this.match(command)
    if (typeof this.match === 'string') return this.match.toUpperCase() === command.name
    return this.match.test([command.name, ...command.args].join(' '))
  }

  apply(command: ProxiedCommand): CommandAction | Promise<CommandAction> {
    this.#seen.push(command)
    if (this.hits >= this.times) this.off()
    for (const { resolve } of this.#waiting.filter(({ count }) => count === this.hits)) resolve(command)
    this.#waiting = this.#waiting.filter(({ count }) => count > this.hits)
    return typeof this.action === 'function' ? this.action(command) : this.action
  }
}
