/**
 * Pub/Sub for the GLIDE adapters. It needs a second client with the same configuration, because a GLIDE client delivers all messages to the
 * one callback that it was created with. GLIDE reconnects and resubscribes without reporting it, so this class periodically checks whether
 * the connection has changed.
 */

import { waitAtMost } from '../../../../util/async/timeout.js'
import { withProcessAlive } from '../../../../util/process/keep-alive.js'
import { type Clock, systemClock, type Timer } from '../../../../util/time/clock.js'
import { type ChannelListener, closedError } from '../client.js'
import { BYTES_DECODER, duplicateClient, type GlideClient, type GlideCommandOptions, isResponding, translateGlideError } from './library.js'

/** The timeout for subscribing, including connecting. */
const SUBSCRIBE_TIMEOUT_MS = 5_000

/** The interval of the connection check, and the timeout for its reply. */
const CHECK_INTERVAL_MS = 1_000

/** The longest time by which the replies to a client that is being discarded delay the exit. */
const LAST_REPLY_TIMEOUT_MS = 1_000

/** The connection id if the server replies but does not report an id. */
const UNIDENTIFIED = 'unidentified'

export type GlideChannelKind = 'exact' | 'sharded'

interface GlideChannel {
  readonly name: string
  readonly kind: GlideChannelKind
  readonly listeners: Set<ChannelListener>
  /** The connection on which the subscription was confirmed, if known. */
  connectionId: string | undefined
}

/** Opens no connection before the first call of `subscribe()`. */
export class GlideSubscriber {
  private client: Promise<GlideClient> | undefined
  private readonly channels = new Map<string, GlideChannel>()
  /** Subscriptions in flight. Closing waits for them, because GLIDE would complete them on a connection that can no longer be closed. */
  private readonly inFlight = new Set<Promise<unknown>>()
  private timer: Timer | undefined
  private replacing = false
  private isPaused = false
  private closed = false

  constructor(
    private readonly external: GlideClient,
    private readonly clock: Clock = systemClock,
  ) {}

  async subscribe(kind: GlideChannelKind, name: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.closed) throw closedError()
    const channel = this.channels.get(name) ?? { name, kind, listeners: new Set(), connectionId: undefined }
    this.channels.set(name, channel)
    channel.listeners.add(listener)
    const attempt = this.subscribeChannel(channel)
    this.inFlight.add(attempt)
    try {
      await attempt
    } catch (error) {
      await this.unsubscribe(channel, listener)
      throw translateGlideError(error)
    } finally {
      this.inFlight.delete(attempt)
    }
    if (this.closed) throw closedError()
    this.scheduleCheck()
    return () => this.unsubscribe(channel, listener)
  }

  /** Switches to a new client if that gets a reply. GLIDE neither detects a dead connection nor disconnects from a demoted primary. */
  async replaceClient(): Promise<void> {
    if (this.client === undefined || this.replacing) return
    this.replacing = true
    // If `createClient` rejects, the current client stays in use, and the next failed check tries again.
    const candidate = await this.createClient().catch(() => undefined)
    const hasResponded = candidate !== undefined && (await isResponding(candidate, ['PING']))
    this.replacing = false
    if (!hasResponded || this.isPaused) return candidate?.close()
    void this.discardClient()
    this.client = Promise.resolve(candidate)
    await this.checkConnections()
  }

  /** Closes the connection. After {@link resume}, the next check restores the subscriptions. */
  pause(): void {
    this.isPaused = true
    this.timer?.cancel()
    void this.discardClient()
  }

  resume(): void {
    this.isPaused = false
    this.scheduleCheck(0)
  }

  close(): void {
    this.closed = true
    this.pause()
    this.channels.clear()
  }

  /** GLIDE prints an error if the process exits before it has read a reply. */
  private async discardClient(): Promise<void> {
    await withProcessAlive(() => waitAtMost(LAST_REPLY_TIMEOUT_MS, this.clock, this.closeClient()))
  }

  /** A closed GLIDE client keeps its connection for a while, so the subscriptions must end first. */
  private async closeClient(): Promise<void> {
    const channels = [...this.channels.values()]
    for (const channel of channels) channel.connectionId = undefined
    const opening = this.client?.catch(() => undefined)
    this.client = undefined
    const [client] = await Promise.all([opening, Promise.allSettled(this.inFlight)])
    if (client === undefined) return
    await Promise.allSettled(channels.map((channel) => sendUnsubscribe(client, channel)))
    client.close()
  }

  private getClient(): Promise<GlideClient> {
    this.client ??= this.createClient()
    return this.client.catch((error: unknown) => {
      this.client = undefined
      throw error
    })
  }

  private async subscribeChannel(channel: GlideChannel): Promise<void> {
    const client = await this.getClient()
    if (this.closed) return
    if (channel.connectionId === undefined) await checkPermission(client, channel)
    await sendSubscribe(client, channel, SUBSCRIBE_TIMEOUT_MS)
    channel.connectionId = await getConnectionId(client, channel)
  }

  private createClient(): Promise<GlideClient> {
    return duplicateClient(this.external, {
      requestTimeout: CHECK_INTERVAL_MS,
      pubsubSubscriptions: { channelsAndPatterns: {}, callback: this.onMessage },
    })
  }

  private readonly onMessage = ({ channel, message }: { channel: unknown; message: unknown }): void => {
    for (const listener of this.channels.get(String(channel))?.listeners ?? []) listener.message(String(message))
  }

  private async unsubscribe(channel: GlideChannel, listener: ChannelListener): Promise<void> {
    const { name, listeners } = channel
    if (!listeners.delete(listener) || listeners.size > 0 || this.channels.get(name) !== channel) return
    this.channels.delete(name)
    if (this.channels.size === 0) this.timer?.cancel()
    const client = await this.client?.catch(() => undefined)
    if (client === undefined || this.closed) return
    await sendUnsubscribe(client, channel).catch(() => {})
  }

  private scheduleCheck(delayMs = CHECK_INTERVAL_MS): void {
    this.timer?.cancel()
    if (this.isPaused || this.channels.size === 0) return
    this.timer = this.clock.after(delayMs, () => void this.checkConnections().finally(() => this.scheduleCheck()))
  }

  /** Checks one random channel per connection, and every channel whose connection is unknown. */
  private async checkConnections(): Promise<void> {
    const client = await this.getClient().catch(() => undefined)
    if (client === undefined) return
    const groups = new Map<string, GlideChannel[]>()
    for (const channel of this.channels.values()) {
      const { connectionId, name } = channel
      const key = connectionId ?? `none: ${name}`
      const group = groups.get(key)
      if (group === undefined) groups.set(key, [channel])
      else group.push(channel)
    }
    const checks = Array.from(groups.values(), (group) =>
      this.checkGroup(client, group, group[Math.floor(Math.random() * group.length)] as GlideChannel),
    )
    await Promise.all(checks)
  }

  /** If the connection has changed, messages may have been missed: calls `restored` once the new subscription is confirmed. */
  private async checkGroup(client: GlideClient, group: readonly GlideChannel[], channel: GlideChannel): Promise<void> {
    const connectionId = await getConnectionId(client, channel)
    if (connectionId !== undefined && connectionId === channel.connectionId) return
    // Either there was no reply, or the connection is new and may not have the subscriptions yet.
    for (const member of group) member.connectionId = undefined
    if (connectionId === undefined) return void this.replaceClient()
    const isSubscribed = await sendSubscribe(client, channel, CHECK_INTERVAL_MS).then(
      () => true,
      () => false,
    )
    if (!isSubscribed || this.channels.get(channel.name) !== channel) return
    channel.connectionId = connectionId
    for (const listener of channel.listeners) listener.restored()
  }
}

function sendSubscribe(client: GlideClient, { name, kind }: GlideChannel, timeoutMs: number): Promise<unknown> {
  return kind === 'sharded' ? client.ssubscribe([name], timeoutMs) : client.subscribe([name], timeoutMs)
}

function sendUnsubscribe(client: GlideClient, { name, kind }: GlideChannel): Promise<unknown> {
  return kind === 'sharded' ? client.sunsubscribe([name], SUBSCRIBE_TIMEOUT_MS) : client.unsubscribe([name], SUBSCRIBE_TIMEOUT_MS)
}

/**
 * Checks the permission to subscribe, because GLIDE silently retries a rejected subscription forever. Publishes an empty message: a user
 * who may not publish may not subscribe either, and a server that lacks one of the two commands lacks both.
 */
async function checkPermission(client: GlideClient, { name, kind }: GlideChannel): Promise<void> {
  const command = kind === 'sharded' ? 'SPUBLISH' : 'PUBLISH'
  const error = await client.customCommand([command, name, ''], getRouteOptions(client, name)).then(() => undefined, translateGlideError)
  if (error?.code === 'REPLY') throw error
}

/** On a cluster, returns the options that route a command to the node on which GLIDE subscribes to the channel. */
function getRouteOptions(client: GlideClient, name: string): GlideCommandOptions | undefined {
  if (client.invokeScriptWithRoute === undefined) return undefined
  return { route: { type: 'primarySlotKey', key: name }, decoder: BYTES_DECODER }
}

/** Returns the id of the client's connection to the channel's node, or undefined if there was no reply. */
async function getConnectionId(client: GlideClient, { name }: GlideChannel): Promise<string | undefined> {
  const options = getRouteOptions(client, name)
  try {
    const info = String(await client.customCommand(['CLIENT', 'INFO'], options))
    return /\bid=\d+ addr=\S+/.exec(info)?.[0] ?? UNIDENTIFIED
  } catch (error) {
    // CLIENT INFO is unavailable or denied, so only a missing reply can be detected.
    if (translateGlideError(error).code === 'REPLY') return UNIDENTIFIED
    // The node may have failed. Only a command with a key makes GLIDE discover its replacement.
    if (options !== undefined) await client.customCommand(['TYPE', name], options).catch(() => {})
    return undefined
  }
}
