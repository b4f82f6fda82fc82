/** Finds the primary by asking its sentinels, which also report when it changes. */

import type { Clock } from '../../../util/clock.js'
import { majorityOf } from '../../../util/majority.js'
import { ClientError } from '../clients/client.js'
import { hostOf } from '../clients/common/cluster-slots.js'
import { toClientError } from '../clients/common/library-errors.js'
import { within } from '../clients/common/within.js'
import type { NodeRedisSocketOptions } from '../clients/node-redis/wire.js'
import { socketTo } from '../clients/own/announced.js'
import type { RedisTarget } from '../options/servers.js'
import type { NamedNode } from './ask.js'
import { askAll } from './ask-all.js'
import type { Finder } from './lookout.js'

/** A sentinel that does not answer in this time does not count. */
const LOOK_MS = 1_000
/** When a majority has answered, the others still have this time. */
const GRACE_MS = 100
/** Sentinels tell each other of a failover every two seconds. If a majority does not know of it after this time, the sentinels were set up anew. */
const FORGET_MS = 10_000
/** Sentinels publish on these when a replica was promoted, and when the failover is over. The texts of the messages are not needed. */
const CHANNELS = ['+promoted-slave', '+switch-master'] as const

/** What a sentinel has answered: where the primary is, and how many failovers it knows of. */
interface Word {
  readonly host: string
  readonly port: number
  readonly epoch: number
}

export interface SentinelSet {
  readonly sentinels: readonly NamedNode[]
  /** The sentinels' name for the primary. */
  readonly name: string
  /** How to connect to the primary at this address. */
  targetAt(host: string, port: number): RedisTarget
}

export class BySentinels implements Finder {
  private readonly ends: (() => void)[] = []
  /** The answer with the latest failover so far. */
  private newest: Word | undefined
  /** Since when no sentinel knows of that failover any more. */
  private behindSinceMs: number | undefined
  private closed = false

  constructor(
    private readonly set: SentinelSet,
    private readonly clock: Clock,
  ) {}

  async find(): Promise<RedisTarget> {
    const words = await this.askAll()
    const known = words.filter((word): word is Word => !(word instanceof ClientError))
    if (known.length === 0) {
      const errors = words.map((word, i) => describeError(this.set.sentinels[i] as NamedNode, word as ClientError))
      throw new ClientError('CONNECTION', `no sentinel tells where the primary ${JSON.stringify(this.set.name)} is: ${errors.join('; ')}`)
    }
    const { host, port } = this.believe(known)
    const { options, describe } = this.set.targetAt(host, port)
    const named = this.set.sentinels.map((sentinel) => hostOf(sentinel.describe))
    return { options: { ...options, socket: socketTo(host, port, (options.socket ?? {}) as NodeRedisSocketOptions, named) }, describe }
  }

  /**
   * Chooses the answer to believe: the one with the latest failover. Some sentinels learn of a failover later than others, so an older
   * answer never replaces a newer one, unless the sentinels were set up anew.
   */
  private believe(known: readonly Word[]): Word {
    const word = known.reduce((best, one) => (one.epoch > best.epoch ? one : best))
    if (this.newest === undefined || word.epoch >= this.newest.epoch) {
      this.newest = word
      this.behindSinceMs = undefined
      return word
    }
    const nowMs = this.clock.now()
    this.behindSinceMs ??= nowMs
    const isMajority = known.length >= majorityOf(this.set.sentinels.length)
    if (!isMajority || nowMs - this.behindSinceMs < FORGET_MS) return this.newest
    this.newest = word
    this.behindSinceMs = undefined
    return word
  }

  listen(news: () => void): void {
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
  private subscribe(client: NamedNode['client'], channel: string, news: () => void): void {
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

  private askAll(): Promise<(Word | ClientError)[]> {
    const { sentinels } = this.set
    return askAll<NamedNode, Word | ClientError>(sentinels, {
      ask: (sentinel) => this.ask(sentinel),
      unanswered: () => new ClientError('CONNECTION', 'no answer yet'),
      enough: (words) => words.filter((word) => !(word instanceof ClientError)).length >= majorityOf(sentinels.length),
      graceMs: GRACE_MS,
      clock: this.clock,
    })
  }

  private ask({ client }: NamedNode): Promise<Word | ClientError> {
    return within(LOOK_MS, this.clock, this.wordOf(client), () => client.reconnect()).catch((error) => toClientError(error))
  }

  private async wordOf(client: NamedNode['client']): Promise<Word | ClientError> {
    const { name } = this.set
    await client.opened()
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

function describeError({ describe }: NamedNode, { message }: ClientError): string {
  return message.includes(describe) ? message : `${describe}: ${message}`
}
