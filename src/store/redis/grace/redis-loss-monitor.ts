/**
 * Detects that Redis may have lost grants. A restart or a failover ends the connection, and the check on the next one finds another run ID.
 * A flush or an eviction shows in the stamp that the reply to each claim carries. Each shard of a Cluster has a record of its own.
 */

import { randomBytes } from 'node:crypto'
import { lazy } from '../../../util/lazy.js'
import type { Clock } from '../../../util/time/clock.js'
import { type GraceRecord, getPause, reviseRecord } from '../../grace-record.js'
import {
  type GracePeriod,
  isConnectionRefused,
  type LossCheck,
  type LossListener,
  type LossMonitor,
  type LossReport,
  ONLY_SERVER,
  type Pause,
} from '../../loss-monitor.js'
import { ContentionFailure, type StoreFailure } from '../../store.js'
import type { RoutingClient } from '../clients/builtin/cluster.js'
import type { ScriptPipeline } from '../pipeline/script-pipeline.js'
import type { Keyspace } from '../protocol/keys.js'
import { sha1 } from '../protocol/messages.js'
import { ProxyOutageFailure, replyToString } from '../protocol/replies.js'
import { CallSubscription } from './call-subscription.js'
import { encodeGrace, type GraceReply, type GraceRequest, NONE } from './grace-operation.js'
import { mayHaveLoadedAof, REDIS_RULES, type RedisServer, syncsEveryWrite } from './server-rules.js'
import type { ShardRecords } from './shard-records.js'

/** The clients retry at least once a second, so by this age of a server, those that knew its predecessor have reported that. */
const RECONNECT_MS = 1_100
/** A revision fails only if another process has made one, and all of them soon agree. */
const MAX_REVISIONS = 10
const SCRIPT_MISS_INTERVAL_MS = 2_000

const shardRecords = lazy((): typeof import('./shard-records.js') => require('./shard-records.js'))

export class RedisLossMonitor implements LossMonitor {
  private readonly listeners = new Set<LossListener>()
  private readonly caller = randomBytes(8).toString('hex')
  /** Undefined except on a Cluster. */
  private readonly shards: ShardRecords | undefined
  private subscription: CallSubscription | undefined
  /** The stamp of the last reply, and that of the last check. */
  private seenStamp: string | undefined
  private checkedStamp: string | undefined
  /** Whether this connection leads to a proxy with several servers. Asked only when a claim has not found the record. */
  private hasFoundShards = false
  private scriptMissedAtMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly client: RoutingClient,
    private readonly clock: Clock,
    private readonly keys: Keyspace,
    private readonly pipeline: ScriptPipeline,
  ) {
    this.shards = client.isCluster === true ? new (shardRecords().ShardRecords)(client, pipeline.commands, keys, clock) : undefined
  }

  /** Whether a flush or an eviction is noticed before the next grant, as far as is known. */
  get detectsFlush(): boolean {
    return !this.isSharded && !this.pipeline.quirks.declareAllKeys && this.channel !== undefined
  }

  get isDisconnected(): boolean {
    return !this.client.isUp
  }

  getServer(name: string): string | undefined {
    if (this.shards === undefined) return this.isSharded ? undefined : ONLY_SERVER
    // The check of this placeholder finds the shards.
    return this.shards.getKey(name) ?? ONLY_SERVER
  }

  watch(listener: LossListener): () => void {
    this.listeners.add(listener)
    return () => {
      this.listeners.delete(listener)
      if (this.listeners.size > 0) return
      this.subscription?.close()
      this.subscription = undefined
    }
  }

  onConnected(): void {
    if (this.pipeline.hasAnswered) this.doubt()
  }

  /** Shows a new server where a library or a proxy hides the reconnect. A server that never caches the script tells nothing. */
  onScriptMissing(): void {
    const nowMs = this.clock.now()
    const isRepeated = nowMs - this.scriptMissedAtMs < SCRIPT_MISS_INTERVAL_MS
    this.scriptMissedAtMs = nowMs
    if (!isRepeated) this.onConnected()
  }

  onDisconnected(error: Error): void {
    this.hasFoundShards = false
    // With several addresses, the error may be that of a sentinel or of a former primary.
    const hasOneAddress = this.client.followsPrimary !== true && this.client.isCluster !== true
    if (hasOneAddress && isConnectionRefused(error)) this.listeners.forEach((listener) => listener.onRefused())
  }

  /** Called with the stamp of a reply, before that is delivered. */
  onStamp(stamp: string): void {
    if (this.isSharded) return
    const hasChanged = this.seenStamp !== undefined && stamp !== this.seenStamp
    this.seenStamp = stamp
    if (hasChanged) this.doubt()
  }

  async check(server: string, check: LossCheck): Promise<LossReport | undefined> {
    if (!this.client.isUp) await this.whenConnected()
    if (this.shards !== undefined) await this.shards.refresh()
    const isOnlyServer = server === ONLY_SERVER
    if (isOnlyServer && this.isSharded) return undefined

    const key = isOnlyServer ? this.keys.graceKey(0) : server
    const subscribed = this.subscribe()
    const firstReply = await this.read(key, check)
    if (firstReply === undefined) return undefined
    // On a connection of its own, the subscription takes longer, and a flush in the meantime has not counted this process.
    let reply = this.subscription?.isPending ? await Promise.resolve(subscribed).then(() => this.send(key, check)) : firstReply

    for (let count = 0; count < MAX_REVISIONS; count += 1) {
      const record = reviseRecord(reply.record, await this.addDurability(key, reply), reply.nowMs, check, REDIS_RULES)
      if (record === reply.record && reply.stamp !== NONE) return this.toReport(reply, record, check)

      reply = await this.send(key, check, { seen: reply, record, graceMs: check.graceMs })
      if (reply.isReplaced) return this.toReport(reply, reply.record ?? record, check)
    }
    throw new ContentionFailure('other processes changed the grace record too often. Retry later')
  }

  async findGracePeriod(): Promise<GracePeriod | undefined> {
    await this.whenConnected()
    await this.shards?.refresh()
    const keys = this.shards?.allKeys ?? [this.keys.graceKey(0)]
    const replies = await Promise.all(keys.map((key) => this.pipeline.submit(key, encodeGrace({ caller: NONE }))))
    const [last] = replies.flatMap((reply) => findPause(reply) ?? []).sort((a, b) => b.remainingMs - a.remainingMs)
    return last && { cause: last.cause, remainingMs: last.remainingMs }
  }

  private readonly doubt = (): void => {
    for (const listener of this.listeners) listener.onDoubt()
  }

  /** Whether one record cannot stand for all locks. */
  private get isSharded(): boolean {
    return this.pipeline.quirks.oneNamePerCall || this.hasFoundShards
  }

  private whenConnected(): Promise<void> {
    return this.pipeline.commands.run(async () => {}, 'connecting')
  }

  /** The end of the channel's name. Channels are common to all databases, and get no prefix from a library. */
  private get channel(): string | undefined {
    const { lockDatabase: database, keyPrefix, wake } = this.client
    if (database === undefined || wake === 'none') return undefined
    return keyPrefix ? `${database}:${sha1(keyPrefix)}` : `${database}`
  }

  private subscribe(): Promise<void> | undefined {
    const { channel } = this
    if (channel === undefined || this.listeners.size === 0) return undefined
    this.subscription ??= new CallSubscription(this.client, this.clock, this.keys.graceChannel(channel), this.doubt)
    return this.subscription.start()
  }

  /** Resolves to undefined if the claims turn out to reach other servers than the check. */
  private async read(key: string, check: LossCheck): Promise<GraceReply | undefined> {
    const hasMissed = this.seenStamp === NONE
    const { checkedStamp } = this
    try {
      const reply = await this.send(key, check)
      // After a flush, the record would have another stamp. Finding shards ends the checks, so a grace period has to end first.
      const hasReachedOtherServer = hasMissed && reply.stamp === checkedStamp
      if (hasReachedOtherServer && findPause(reply) === undefined) await this.findsShards()
      return reply
    } catch (error) {
      // The server of a claim has just replied. The outage of another one must not stop its locks.
      const mayBeOtherServer = this.seenStamp === NONE && error instanceof ProxyOutageFailure
      if (mayBeOtherServer && (await this.findsShards())) return undefined
      throw error
    }
  }

  private async findsShards(): Promise<boolean> {
    const { commands, evidence } = this.pipeline
    const destination = await commands.run(() => evidence.refresh(), 'EVAL')
    this.hasFoundShards = destination === 'shards'
    return this.hasFoundShards || destination === 'partial outage'
  }

  private async send(key: string, { verifiedStamp }: LossCheck, revision?: GraceRequest['revision']): Promise<GraceReply> {
    const { caller, channel, subscription } = this
    // On the connection of the commands, a subscription is alive whenever they run. A first run then does not depend on a notification.
    const isCounted = subscription?.isConfirmed === true && this.client.subscribesInline === true
    const reply = await this.pipeline.submit(key, encodeGrace({ caller, channel, call: subscription?.lastCall, verifiedStamp, revision }))
    if (isCounted && reply.ownCall > (subscription.lastCall ?? NONE)) subscription.lastCall = reply.ownCall
    return reply
  }

  /** Scripts cannot read the configuration. A user who may not either has no proof that the restart was lossless. */
  private async addDurability(key: string, { record, server }: GraceReply): Promise<RedisServer> {
    if (record === undefined || !mayHaveLoadedAof(record, server)) return server
    const config = await this.pipeline.commands
      .command(['CONFIG', 'GET', '*append*'], key)
      .catch((failure: StoreFailure) => (failure.kind === 'unreachable' ? Promise.reject(failure) : []))
    return { ...server, isDurable: Array.isArray(config) && syncsEveryWrite(config.map(replyToString)) }
  }

  private toReport(reply: GraceReply, record: GraceRecord<RedisServer>, { graceMs }: LossCheck): LossReport {
    const { stamp, server, nowMs } = reply
    if (this.client.isCluster !== true) {
      const { quirks } = this.pipeline
      const evicts = reply.evicts && !quirks.declareAllKeys
      if (evicts !== (quirks.evicts === true)) this.pipeline.quirks = { ...quirks, evicts }
      this.checkedStamp = stamp
      this.onStamp(stamp)
    }

    const pause = findPause(reply)
    const mayHaveLostLocks = record.origin === undefined || record.origin.loss !== undefined
    const youngUntilMs = Math.min(server.startedByMs ?? 0, record.sinceMs) + Math.min(RECONNECT_MS, graceMs)
    // If the server's clock was set back, the first use is in the future.
    const isYoung = mayHaveLostLocks && youngUntilMs > nowMs && record.sinceMs <= nowMs
    return { stamp, record, pause, settleMs: isYoung && getPause(record, nowMs) === undefined ? youngUntilMs - nowMs : 0 }
  }
}

/** The answers to a call do not shorten the pause for another loss. */
function findPause({ record, nowMs, callMs }: GraceReply): Pause | undefined {
  const pause = record && getPause(record, nowMs)
  return pause ?? (callMs > 0 ? { cause: 'flush', remainingMs: callMs, elapsedMs: 0 } : undefined)
}
