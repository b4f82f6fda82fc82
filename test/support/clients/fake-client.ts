import type { ChannelListener, ClientWarning, ConnectionListener, RedisClient, WakeKind } from '../../../src/store/redis/clients/client.js'
import { ClientError } from '../../../src/store/redis/clients/client.js'
import { replyToString } from '../../../src/store/redis/protocol/replies.js'
import { flushPromises } from '../store/fake-store.js'

/** A command that the client received and that the test must reply to. */
export interface PendingCommand {
  readonly args: readonly string[]
  /** Resolves after the microtasks triggered by the reply have run. The reply to a script call begins with its call ID, as a server's does. */
  reply(reply: unknown): Promise<void>
  fail(error: unknown): Promise<void>
}

/** Puts the ID of a script call before the server time in its reply. */
export function addCallId(args: readonly string[], reply: unknown): unknown {
  const callId = args.at(-1) ?? ''
  if (!args[0]?.startsWith('EVAL') || !callId.endsWith(':')) return reply
  if (Array.isArray(reply)) return [callId + replyToString(reply[0]), ...reply.slice(1)]
  return callId + replyToString(reply)
}

/** A client adapter whose replies the test supplies manually. */
export class FakeClient implements RedisClient {
  readonly library = 'fake'
  wake: WakeKind = 'publish'
  warnings: ClientWarning[] = []
  hasDedicatedConnection = true
  isSingleServer = true
  isUp = true
  connectCount = 0
  reconnectCount = 0
  /** Number of topology refreshes requested. */
  refreshCount = 0
  closeCount = 0
  /** The last argument of {@link keepProcessAlive}; undefined before the first call. */
  keepsAlive: boolean | undefined
  readonly channels = new Map<string, ChannelListener>()
  /** If set, {@link subscribe} rejects with this error. */
  subscribeError: unknown
  readonly watchers = new Set<ConnectionListener>()
  private readonly sent: PendingCommand[] = []

  /** Names of the commands that the test has not taken yet. */
  get pending(): string[] {
    return this.sent.map(({ args }) => args[0] ?? '')
  }

  /** Removes and returns the oldest pending command, which must have this name. */
  take(name: string): PendingCommand {
    const next = this.sent.shift()
    if (next?.args[0] !== name) throw new Error(`expected ${name}, got ${next?.args[0] ?? 'no command'}`)
    return next
  }

  connect(): void {
    this.connectCount += 1
  }

  reconnect(): void {
    this.reconnectCount += 1
  }

  redirect(): void {}

  refreshTopology(): void {
    this.refreshCount += 1
  }

  command(args: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const settle = (resolveOrReject: () => void) => {
        resolveOrReject()
        return flushPromises()
      }
      // Copied because the caller reuses the array with different contents.
      const sentArgs = [...args]
      this.sent.push({
        args: sentArgs,
        reply: (reply) => settle(() => resolve(addCallId(sentArgs, reply))),
        fail: (error) => settle(() => reject(error)),
      })
    })
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.subscribeError !== undefined) throw this.subscribeError
    this.channels.set(channel, listener)
    return async () => {
      this.channels.delete(channel)
    }
  }

  watch(listener: ConnectionListener): () => void {
    this.watchers.add(listener)
    return () => void this.watchers.delete(listener)
  }

  keepProcessAlive(active: boolean): void {
    this.keepsAlive = active
  }

  async close(): Promise<void> {
    this.closeCount += 1
  }

  /** Reports that the connection is established. */
  up(): Promise<void> {
    this.isUp = true
    for (const watcher of this.watchers) watcher.up()
    return flushPromises()
  }

  /** Reports a lost connection or a failed connection attempt. */
  down(message = 'connection lost'): Promise<void> {
    this.isUp = false
    for (const watcher of this.watchers) watcher.down(new ClientError('CONNECTION', message))
    return flushPromises()
  }
}
