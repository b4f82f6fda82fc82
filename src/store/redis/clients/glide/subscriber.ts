/**
 * Receives messages for a GLIDE client. That needs a second client with the same configuration, because a GLIDE client passes all messages
 * to the one callback that it was made with. GLIDE connects and subscribes again by itself, but does not report it. So this asks regularly
 * whether the connection is still the same.
 */

import { type Clock, systemClock, type Timer } from '../../../../util/time/clock.js'
import { type ChannelListener, ClientError, replyError } from '../client.js'
import { BYTES_DECODER, duplicateClient, type GlideClient, type GlideCommandOptions, isResponding, translateGlideError } from './library.js'

/** How long a subscription may take, including the connection. */
const SUBSCRIBE_MS = 5_000

/** How often to ask whether the connection is still the same, and how long an answer may take. */
const PULSE_MS = 1_000

export type GlideChannelKind = 'exact' | 'sharded'

interface GlideChannel {
  readonly name: string
  readonly kind: GlideChannelKind
  readonly listeners: Set<ChannelListener>
  /** The connection on which the subscription was confirmed. Undefined: not known. */
  connectionId: string | undefined
}

/** See the top of this file. It opens no connection before the first `subscribe()`. */
export class GlideSubscriber {
  private client: Promise<GlideClient> | undefined
  private readonly channels = new Map<string, GlideChannel>()
  /** Subscriptions that are under way. Closing waits for them, because GLIDE would go on with them on a connection that nobody can close. */
  private readonly under = new Set<Promise<unknown>>()
  private timer: Timer | undefined
  private renewing = false
  private closed = false

  constructor(
    private readonly owner: GlideClient,
    private readonly clock: Clock = systemClock,
  ) {}

  async subscribe(kind: GlideChannelKind, name: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.closed) throw new ClientError('CLOSED', 'the client was closed')
    const channel = this.channels.get(name) ?? { name, kind, listeners: new Set(), connectionId: undefined }
    this.channels.set(name, channel)
    channel.listeners.add(listener)
    const attempt = this.join(channel)
    this.under.add(attempt)
    try {
      await attempt
    } catch (error) {
      await this.unsubscribe(channel, listener)
      throw translateGlideError(error)
    } finally {
      this.under.delete(attempt)
    }
    if (this.closed) throw new ClientError('CLOSED', 'the client was closed')
    this.schedule()
    return () => this.unsubscribe(channel, listener)
  }

  /**
   * Uses another client from now on, if that is answered. GLIDE does not notice a dead connection, and does not leave a server that is no
   * primary any more.
   */
  async replaceClient(): Promise<void> {
    if (this.closed || this.client === undefined || this.renewing) return
    this.renewing = true
    const next = await this.open()
    const isAnswered = await isResponding(next, ['PING'])
    this.renewing = false
    if (!isAnswered || this.closed) return next.close()
    const former = this.client
    this.client = Promise.resolve(next)
    for (const channel of this.channels.values()) channel.connectionId = undefined
    void discard(former, [...this.channels.values()])
    await this.pulse()
  }

  close(): void {
    if (this.closed) return
    this.closed = true
    this.timer?.cancel()
    const channels = [...this.channels.values()]
    this.channels.clear()
    void this.end(channels)
  }

  private async end(channels: GlideChannel[]): Promise<void> {
    await Promise.allSettled(this.under)
    if (this.client !== undefined) await discard(this.client, channels)
  }

  private async join(channel: GlideChannel): Promise<void> {
    this.client ??= this.open()
    const client = await this.client.catch((error: unknown) => {
      this.client = undefined
      throw error
    })
    if (this.closed) return
    if (channel.connectionId === undefined) await expectRight(client, channel)
    await enter(client, channel, SUBSCRIBE_MS)
    channel.connectionId = await connectionOf(client, channel)
  }

  private open(): Promise<GlideClient> {
    return duplicateClient(this.owner, { requestTimeout: PULSE_MS, pubsubSubscriptions: { channelsAndPatterns: {}, callback: this.hear } })
  }

  private readonly hear = ({ channel, message }: { channel: unknown; message: unknown }): void => {
    for (const listener of this.channels.get(String(channel))?.listeners ?? []) listener.message(String(message))
  }

  private async unsubscribe(channel: GlideChannel, listener: ChannelListener): Promise<void> {
    const { name, listeners } = channel
    if (!listeners.delete(listener) || listeners.size > 0) return
    if (this.channels.get(name) !== channel) return
    this.channels.delete(name)
    if (this.channels.size === 0) this.timer?.cancel()
    const client = await this.client?.catch(() => undefined)
    if (client === undefined || this.closed) return
    await leave(client, channel).catch(() => {})
  }

  private schedule(): void {
    this.timer?.cancel()
    if (this.closed || this.channels.size === 0) return
    this.timer = this.clock.after(PULSE_MS, () => void this.pulse().finally(() => this.schedule()))
  }

  /** Checks one channel for each connection, a random one each time. Channels without a known connection are all checked. */
  private async pulse(): Promise<void> {
    const client = await this.client?.catch(() => undefined)
    if (client === undefined) return
    const groups = new Map<string, GlideChannel[]>()
    for (const channel of this.channels.values()) {
      const { connectionId: connection, name } = channel
      const key = connection ?? `none: ${name}`
      const group = groups.get(key)
      if (group === undefined) groups.set(key, [channel])
      else group.push(channel)
    }
    const checks = Array.from(groups.values(), (group) =>
      this.check(client, group, group[Math.floor(Math.random() * group.length)] as GlideChannel),
    )
    await Promise.all(checks)
  }

  /** If the connection is another one, messages may have been missed. Tells the listeners as soon as the new subscription is confirmed. */
  private async check(client: GlideClient, group: readonly GlideChannel[], channel: GlideChannel): Promise<void> {
    const connection = await connectionOf(client, channel)
    if (connection !== undefined && connection === channel.connectionId) return
    // There was no answer, or the connection is new and may not have the subscriptions yet.
    for (const each of group) each.connectionId = undefined
    if (connection === undefined) return void this.replaceClient()
    const stands = await enter(client, channel, PULSE_MS).then(
      () => true,
      () => false,
    )
    if (!stands || this.channels.get(channel.name) !== channel) return
    channel.connectionId = connection
    for (const listener of channel.listeners) listener.restored()
  }
}

/** Unsubscribes and closes a client. A closed GLIDE client keeps its connection for some time, so its subscriptions must end before. */
async function discard(made: Promise<GlideClient>, channels: readonly GlideChannel[]): Promise<void> {
  const client = await made.catch(() => undefined)
  if (client === undefined) return
  await Promise.allSettled(channels.map((channel) => leave(client, channel)))
  client.close()
}

function enter(client: GlideClient, { name, kind }: GlideChannel, withinMs: number): Promise<unknown> {
  return kind === 'sharded' ? client.ssubscribe([name], withinMs) : client.subscribe([name], withinMs)
}

function leave(client: GlideClient, { name, kind }: GlideChannel): Promise<unknown> {
  return kind === 'sharded' ? client.sunsubscribe([name], SUBSCRIBE_MS) : client.unsubscribe([name], SUBSCRIBE_MS)
}

/**
 * Checks the right to subscribe, because GLIDE does not report a refused subscription and tries for ever. It publishes an empty message: a
 * user who may not do that may not subscribe either, and a server without one of the two commands does not have the other.
 */
async function expectRight(client: GlideClient, { name, kind }: GlideChannel): Promise<void> {
  const command = kind === 'sharded' ? 'SPUBLISH' : 'PUBLISH'
  const error = await client.customCommand([command, name, ''], placeOf(client, name)).then(() => undefined, translateGlideError)
  if (error?.code === 'REPLY') throw error
  // A refused login is in the middle of the text that explains why there is no connection.
  const [refusal] = /\b(?:NOAUTH|WRONGPASS)\b.*/.exec(error?.message ?? '') ?? []
  if (refusal !== undefined) throw replyError(refusal)
}

/** On a Cluster: options for a command to the node on which GLIDE subscribes. */
function placeOf(client: GlideClient, name: string): GlideCommandOptions | undefined {
  if (client.invokeScriptWithRoute === undefined) return undefined
  return { route: { type: 'primarySlotKey', key: name }, decoder: BYTES_DECODER }
}

/** The id of this client's connection on the channel's node. Undefined: there was no answer. */
async function connectionOf(client: GlideClient, { name }: GlideChannel): Promise<string | undefined> {
  const place = placeOf(client, name)
  try {
    const info = String(await client.customCommand(['CLIENT', 'INFO'], place))
    return /\bid=\d+ addr=\S+/.exec(info)?.[0] ?? 'one that answers'
  } catch (error) {
    // The server does not have this command, or the user may not use it. Then only a missing answer can be noticed.
    if (translateGlideError(error).code === 'REPLY') return 'one that answers'
    // The node may be gone. Only by a command with a key GLIDE finds out which node has taken its place.
    if (place !== undefined) await client.customCommand(['TYPE', name], place).catch(() => {})
    return undefined
  }
}
