/** Finds the primary by querying its sentinels, and subscribes to their failover notifications. */

import { majoritySize } from '../../../util/majority.js'
import type { Clock } from '../../../util/time/clock.js'
import { getDiscoveredSocketOptions } from '../clients/builtin/tls-names.js'
import { ClientError } from '../clients/client.js'
import type { NodeRedisSocketOptions } from '../clients/node-redis/library.js'
import { getHost } from '../clients/shared/cluster/cluster-slots.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { withReplyTimeout } from '../clients/shared/reply-timeout.js'
import type { RedisTarget } from '../options/targets.js'
import { fanOut } from './fan-out.js'
import type { PrimaryEvidence, PrimaryResolver } from './primary-monitor.js'
import type { SeedNode } from './probe.js'

/** A sentinel that does not reply within this time is ignored. */
const QUERY_TIMEOUT_MS = 1_000
/** How long to wait for the remaining sentinels once a majority has replied. */
const GRACE_MS = 100
/** Sentinels exchange their configuration every two seconds. If a majority still lacks a failover after this time, they were reset. */
const EPOCH_RESET_MS = 10_000
/** Sentinels publish on these channels when a replica is promoted and when the failover completes. The payload is not needed. */
const CHANNELS = ['+promoted-slave', '+switch-master'] as const

/** A sentinel's reply: the primary's address, and the configuration epoch, which increases with each failover. */
interface SentinelReply {
  readonly host: string
  readonly port: number
  readonly epoch: number
  /** The numbers of replicas and of sentinels that it knows, including itself and those that are down. */
  readonly replicaCount: number
  readonly sentinelCount: number
}

export interface SentinelSet {
  readonly sentinels: readonly SeedNode[]
  /** The sentinels' name for the primary. */
  readonly primaryName: string
  /** Returns the connection options for the primary at this address. */
  createTarget(host: string, port: number): RedisTarget
}

export class SentinelResolver implements PrimaryResolver {
  readonly evidence: PrimaryEvidence = { confirmedAtMs: Number.NEGATIVE_INFINITY, requiredReplicaCount: 0 }
  private readonly cleanups: (() => void)[] = []
  /** The reply with the highest epoch so far. */
  private newest: SentinelReply | undefined
  /** Since when every reply has had a lower epoch than `newest`. */
  private behindSinceMs: number | undefined
  private closed = false

  constructor(
    private readonly set: SentinelSet,
    private readonly clock: Clock,
  ) {}

  async findPrimary(): Promise<RedisTarget> {
    const startedAtMs = this.clock.now()
    const results = await this.queryAll()
    const replies = results.filter((result): result is SentinelReply => !(result instanceof ClientError))
    if (replies.length === 0) {
      const errors = results.map((result, i) => formatError(this.set.sentinels[i] as SeedNode, result as ClientError))
      throw new ClientError('CONNECTION', `no sentinel reported the primary ${JSON.stringify(this.set.primaryName)}: ${errors.join('; ')}`)
    }
    this.recordEvidence(replies, startedAtMs)

    const { host, port } = this.selectReply(replies)
    const { options, label } = this.set.createTarget(host, port)
    const sentinelHosts = this.set.sentinels.map((sentinel) => getHost(sentinel.label))
    const socket = getDiscoveredSocketOptions(host, port, (options.socket ?? {}) as NodeRedisSocketOptions, sentinelHosts)
    return { options: { ...options, socket }, label }
  }

  /**
   * A failover needs the votes of a majority of all sentinels, and can promote any replica. A majority of the listed sentinels is always
   * accepted, because the others cannot be asked, and may have been removed long ago.
   */
  private recordEvidence(replies: readonly SentinelReply[], startedAtMs: number): void {
    const listedCount = this.set.sentinels.length
    const totalCount = Math.max(listedCount, ...replies.map(({ sentinelCount }) => sentinelCount))
    const canOthersFailOver = totalCount - replies.length >= majoritySize(totalCount)
    if (!canOthersFailOver || replies.length >= majoritySize(listedCount)) this.evidence.confirmedAtMs = startedAtMs
    this.evidence.requiredReplicaCount = Math.max(...replies.map(({ replicaCount }) => replicaCount))
  }

  /** Selects the highest epoch. Sentinels learn of a failover at different times, so a lower epoch wins only after they were reset. */
  private selectReply(replies: readonly SentinelReply[]): SentinelReply {
    const reply = replies.reduce((best, other) => (other.epoch > best.epoch ? other : best))
    if (this.newest !== undefined && reply.epoch < this.newest.epoch) {
      const nowMs = this.clock.now()
      this.behindSinceMs ??= nowMs
      const isMajority = replies.length >= majoritySize(this.set.sentinels.length)
      if (!isMajority || nowMs - this.behindSinceMs < EPOCH_RESET_MS) return this.newest
    }
    this.newest = reply
    this.behindSinceMs = undefined
    return reply
  }

  watchChanges(onChange: () => void): void {
    for (const { client } of this.set.sentinels) {
      for (const channel of CHANNELS) this.subscribe(client, channel, onChange)
      // Notifications may have been missed while disconnected, so refresh after a reconnect.
      this.cleanups.push(client.watch({ up: onChange, down: () => {} }))
    }
  }

  async close(): Promise<void> {
    this.closed = true
    for (const cleanup of this.cleanups.splice(0)) cleanup()
    await Promise.all(this.set.sentinels.map(({ client }) => client.close()))
  }

  /** Subscribes as soon as there is a connection. After that, the client resubscribes automatically. */
  private subscribe(client: SeedNode['client'], channel: string, onChange: () => void): void {
    client.subscribe(channel, { message: onChange, restored: onChange }).catch(() => {
      if (this.closed) return
      const unwatch = client.watch({
        up: () => {
          unwatch()
          this.subscribe(client, channel, onChange)
        },
        down: () => {},
      })
      this.cleanups.push(unwatch)
    })
  }

  private queryAll(): Promise<(SentinelReply | ClientError)[]> {
    const { sentinels } = this.set
    return fanOut<SeedNode, SentinelReply | ClientError>(sentinels, {
      request: (sentinel) => this.queryWithTimeout(sentinel).catch(toClientError),
      placeholder: () => new ClientError('CONNECTION', 'no response yet'),
      isSufficient: (results) => results.filter((result) => !(result instanceof ClientError)).length >= majoritySize(sentinels.length),
      graceMs: GRACE_MS,
      clock: this.clock,
    })
  }

  private queryWithTimeout({ client }: SeedNode): Promise<SentinelReply | ClientError> {
    return withReplyTimeout(QUERY_TIMEOUT_MS, this.clock, this.query(client), () => client.reconnect())
  }

  private async query(client: SeedNode['client']): Promise<SentinelReply | ClientError> {
    const { primaryName: name } = this.set
    await client.whenOpen()
    // During a failover, the first command reports the new primary sooner, but only the second reports the epoch.
    const [address, details] = await Promise.all([
      client.command(['SENTINEL', 'GET-MASTER-ADDR-BY-NAME', name]),
      client.command(['SENTINEL', 'MASTER', name]),
    ])
    if (!Array.isArray(address)) return new ClientError('REPLY', `does not monitor a primary named ${JSON.stringify(name)}`)
    const [host, port] = address as unknown[]
    const epoch = Number(getField(details, 'config-epoch') ?? 0)
    const isAddress = typeof host === 'string' && host !== '' && Number(port) > 0 && Number(port) <= 65_535
    if (!isAddress || !Number.isSafeInteger(epoch)) return new ClientError('REPLY', 'replied with an invalid primary address')
    const replicaCount = Number(getField(details, 'num-slaves')) || 0
    const sentinelCount = 1 + (Number(getField(details, 'num-other-sentinels')) || 0)
    return { host, port: Number(port), epoch, replicaCount, sentinelCount }
  }
}

/** Returns a field of a map reply, which is an object in RESP3 and a flat array in RESP2. */
function getField(map: unknown, name: string): unknown {
  if (Array.isArray(map)) return map[map.indexOf(name) + 1]
  return typeof map === 'object' && map !== null ? (map as Record<string, unknown>)[name] : undefined
}

function formatError({ label }: SeedNode, { message }: ClientError): string {
  return message.includes(label) ? message : `${label}: ${message}`
}
