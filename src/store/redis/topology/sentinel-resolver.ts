/** Finds the primary by asking its sentinels, which also report when it changes. */

import { majoritySize } from '../../../util/majority.js'
import type { Clock } from '../../../util/time/clock.js'
import { getDiscoveredSocketOptions } from '../clients/builtin/tls-names.js'
import { ClientError } from '../clients/client.js'
import type { NodeRedisSocketOptions } from '../clients/node-redis/transport.js'
import { getHost } from '../clients/shared/cluster/cluster-slots.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { withReplyTimeout } from '../clients/shared/reply-timeout.js'
import type { RedisTarget } from '../options/targets.js'
import { fanOut } from './fan-out.js'
import type { PrimaryResolver } from './primary-monitor.js'
import type { SeedNode } from './probe.js'

/** A sentinel that does not answer in this time does not count. */
const LOOK_MS = 1_000
/** When a majority has answered, the others still have this time. */
const GRACE_MS = 100
/** Sentinels tell each other of a failover every two seconds. If a majority does not know of it after this time, the sentinels were set up anew. */
const FORGET_MS = 10_000
/** Sentinels publish on these when a replica was promoted, and when the failover is over. The texts of the messages are not needed. */
const CHANNELS = ['+promoted-slave', '+switch-master'] as const

/** What a sentinel has answered: where the primary is, and how many failovers it knows of. */
interface SentinelReply {
  readonly host: string
  readonly port: number
  readonly epoch: number
}

export interface SentinelSet {
  readonly sentinels: readonly SeedNode[]
  /** The sentinels' name for the primary. */
  readonly primaryName: string
  /** How to connect to the primary at this address. */
  createTarget(host: string, port: number): RedisTarget
}

export class SentinelResolver implements PrimaryResolver {
  private readonly ends: (() => void)[] = []
  /** The answer with the latest failover so far. */
  private newest: SentinelReply | undefined
  /** Since when no sentinel knows of that failover any more. */
  private behindSinceMs: number | undefined
  private closed = false

  constructor(
    private readonly set: SentinelSet,
    private readonly clock: Clock,
  ) {}

  async findPrimary(): Promise<RedisTarget> {
    const words = await this.askAll()
    const known = words.filter((word): word is SentinelReply => !(word instanceof ClientError))
    if (known.length === 0) {
      const errors = words.map((word, i) => describeError(this.set.sentinels[i] as SeedNode, word as ClientError))
      throw new ClientError(
        'CONNECTION',
        `no sentinel tells where the primary ${JSON.stringify(this.set.primaryName)} is: ${errors.join('; ')}`,
      )
    }
    const { host, port } = this.believe(known)
    const { options, label: describe } = this.set.createTarget(host, port)
    const named = this.set.sentinels.map((sentinel) => getHost(sentinel.label))
    return {
      options: { ...options, socket: getDiscoveredSocketOptions(host, port, (options.socket ?? {}) as NodeRedisSocketOptions, named) },
      label: describe,
    }
  }

  /**
   * Chooses the answer to believe: the one with the latest failover. Some sentinels learn of a failover later than others, so an older
   * answer never replaces a newer one, unless the sentinels were set up anew.
   */
  private believe(known: readonly SentinelReply[]): SentinelReply {
    const word = known.reduce((best, one) => (one.epoch > best.epoch ? one : best))
    if (this.newest === undefined || word.epoch >= this.newest.epoch) {
      this.newest = word
      this.behindSinceMs = undefined
      return word
    }
    const nowMs = this.clock.now()
    this.behindSinceMs ??= nowMs
    const isMajority = known.length >= majoritySize(this.set.sentinels.length)
    if (!isMajority || nowMs - this.behindSinceMs < FORGET_MS) return this.newest
    this.newest = word
    this.behindSinceMs = undefined
    return word
  }

  watchChanges(news: () => void): void {
    for (const { client } of this.set.sentinels) {
      for (const channel of CHANNELS) this.subscribe(client, channel, news)
      // Messages may have been missed while the connection was lost. So ask when it is back.
      this.ends.push(client.watch({ up: news, down: () => {} }))
    }
  }

  async close(): Promise<void> {
    this.closed = true
    for (const end of this.ends.splice(0)) end()
    await Promise.all(this.set.sentinels.map(({ client }) => client.close()))
  }

  /** Subscribes as soon as there is a connection. From then on, the client renews the subscription by itself. */
  private subscribe(client: SeedNode['client'], channel: string, news: () => void): void {
    client.subscribe(channel, { message: news, restored: news }).catch(() => {
      if (this.closed) return
      const unwatch = client.watch({
        up: () => {
          unwatch()
          this.subscribe(client, channel, news)
        },
        down: () => {},
      })
      this.ends.push(unwatch)
    })
  }

  private askAll(): Promise<(SentinelReply | ClientError)[]> {
    const { sentinels } = this.set
    return fanOut<SeedNode, SentinelReply | ClientError>(sentinels, {
      request: (sentinel) => this.ask(sentinel),
      placeholder: () => new ClientError('CONNECTION', 'no answer yet'),
      isSufficient: (words) => words.filter((word) => !(word instanceof ClientError)).length >= majoritySize(sentinels.length),
      graceMs: GRACE_MS,
      clock: this.clock,
    })
  }

  private ask({ client }: SeedNode): Promise<SentinelReply | ClientError> {
    return withReplyTimeout(LOOK_MS, this.clock, this.wordOf(client), () => client.reconnect()).catch((error) => toClientError(error))
  }

  private async wordOf(client: SeedNode['client']): Promise<SentinelReply | ClientError> {
    const { primaryName: name } = this.set
    await client.whenOpen()
    // During a failover, the first command knows the new primary sooner, but only the second tells the number of failovers.
    const [address, details] = await Promise.all([
      client.command(['SENTINEL', 'GET-MASTER-ADDR-BY-NAME', name]),
      client.command(['SENTINEL', 'MASTER', name]),
    ])
    if (!Array.isArray(address)) return new ClientError('REPLY', `it watches no primary with the name ${JSON.stringify(name)}`)
    const [host, port] = address as unknown[]
    const epoch = Number(fieldOf(details, 'config-epoch') ?? 0)
    const isAddress = typeof host === 'string' && host !== '' && Number(port) > 0 && Number(port) <= 65_535
    if (!isAddress || !Number.isSafeInteger(epoch)) return new ClientError('REPLY', 'its answer is not the address of a primary')
    return { host, port: Number(port), epoch }
  }
}

/** A field of a map, which is an object in RESP3 and a flat list in RESP2. */
function fieldOf(map: unknown, name: string): unknown {
  if (Array.isArray(map)) return map[map.indexOf(name) + 1]
  return typeof map === 'object' && map !== null ? (map as Record<string, unknown>)[name] : undefined
}

function describeError({ label: describe }: SeedNode, { message }: ClientError): string {
  return message.includes(describe) ? message : `${describe}: ${message}`
}
