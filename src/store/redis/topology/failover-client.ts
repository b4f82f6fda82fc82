/**
 * A client that follows the primary. It resolves the primary's address before each connection attempt, and reconnects on a change.
 *
 * A primary that is cut off keeps replying while the other side fails over. A reply therefore counts only if the resolver has just confirmed
 * the primary, or if the primary still has its replicas. Otherwise the command fails as if its reply had been lost.
 */

import { type Clock, missedMs } from '../../../util/time/clock.js'
import { BuiltinClient } from '../clients/builtin/client.js'
import { type ChannelListener, ClientError, type NodeCommand } from '../clients/client.js'
import type { NodeRedisOptions } from '../clients/node-redis/library.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { PrimaryMonitor, type PrimaryResolver } from './primary-monitor.js'

interface FailoverClientOptions {
  readonly resolver: PrimaryResolver
  /** The options common to all nodes: the connect timeout and the reconnect delay. */
  readonly options: NodeRedisOptions
  /** Drops the connection, even a working one, if no primary has been found for this long. Default: never. */
  readonly staleAfterMs?: number | undefined
  readonly clock: Clock
}

/** The monitor searches every second, so a confirmation of this age means that a search has failed, or that the client was idle. */
const CONFIRMED_FOR_MS = 2_000

/** A replica acknowledges every second. Its lag is in whole seconds, so that of a healthy one can be 2. */
const MAX_REPLICA_LAG_SECONDS = 2

/** Connects on first use. */
export class FailoverClient extends BuiltinClient {
  readonly isSingleServer = true
  private readonly monitor: PrimaryMonitor
  private readonly resolver: PrimaryResolver
  private readonly clock: Clock
  /** Whether the primary had too few replicas at the last check. */
  private lacksReplicas = false
  /** Set while a reply is held back. Resolves once the last of them has been delivered. */
  private lastDelivery: Promise<unknown> | undefined

  constructor({ resolver, options, staleAfterMs, clock }: FailoverClientOptions) {
    const monitor = new PrimaryMonitor(resolver, clock, (reason) => this.redirect(reason), staleAfterMs)
    super({
      options,
      get label() {
        return monitor.label
      },
      resolveOptions: () => this.resolveOptions(),
      validateConnection: (send) => assertPrimary(send, resolver),
      mayBeProxy: false,
      clock,
    })
    this.monitor = monitor
    this.resolver = resolver
    this.clock = clock
  }

  override get followsPrimary(): boolean {
    return true
  }

  /** The advice about a configured address does not fit a discovered one. Requests learn the cause through their listener. */
  override get lastError(): undefined {
    return undefined
  }

  override command(args: readonly string[]): Promise<unknown> {
    const sentAtMs = this.clock.now()
    const reply = super.command(args)
    const needsCheck = this.isUp && !this.isConfirmed(sentAtMs)
    if (!needsCheck) return this.lastDelivery === undefined ? reply : this.deliverInOrder(reply)
    return this.deliverInOrder(Promise.all([reply, this.assertNotReplaced(sentAtMs)]).then(([value]) => value))
  }

  /** Drops the messages of a primary that may have been replaced, because they can grant a lock. Waiters poll too. */
  override subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    const message = (payload: string) => {
      if (!this.lacksReplicas || this.isConfirmed(this.clock.now())) listener.message(payload)
    }
    return super.subscribe(channel, { message, restored: () => listener.restored() })
  }

  override reconnect(): void {
    super.reconnect()
    void this.monitor.refresh()
  }

  override refreshTopology(): void {
    void this.monitor.refresh()
  }

  override keepProcessAlive(active: boolean): void {
    this.monitor.setBusy(active)
    super.keepProcessAlive(active)
  }

  override async close(): Promise<void> {
    await Promise.all([super.close(), this.monitor.close()])
  }

  private async resolveOptions(): Promise<NodeRedisOptions> {
    const previousLabel = this.monitor.label
    const { options, label } = await this.monitor.resolvePrimary()
    // With RESP2, the Pub/Sub connection can be the first to learn of a failover. The monitor then sees no change.
    if (this.isUp && label !== previousLabel) this.connection.redirect(`the primary changed from ${previousLabel} to ${label}`)
    return options
  }

  /** A check delays its reply, so later replies must wait too. */
  private deliverInOrder(reply: Promise<unknown>): Promise<unknown> {
    const delivered = Promise.allSettled([this.lastDelivery, reply]).then(() => reply)
    const delivery = Promise.allSettled([delivered]).then(() => {
      if (this.lastDelivery === delivery) this.lastDelivery = undefined
    })
    this.lastDelivery = delivery
    return delivered
  }

  private isConfirmed(atMs: number): boolean {
    const { evidence } = this.resolver
    if (evidence === undefined || evidence.requiredReplicaCount === 0) return true
    const ageMs = atMs - evidence.confirmedAtMs
    return ageMs < CONFIRMED_FOR_MS && ageMs + missedMs(this.clock, evidence.confirmedAtMs) < CONFIRMED_FOR_MS
  }

  /** Checks the primary that has just been sent a command. `INFO` follows that command at once, so it costs no round trip. */
  private async assertNotReplaced(sentAtMs: number): Promise<void> {
    const { label } = this.monitor
    const info = await readReplicationInfo((args) => super.command(args))
    const requiredCount = this.resolver.evidence?.requiredReplicaCount ?? 0
    const lacksReplicas = info !== undefined && countLiveReplicas(info) < requiredCount
    this.lacksReplicas = lacksReplicas
    if (!lacksReplicas) return

    // The confirmation may be old only because the client was idle.
    if (!this.isConfirmed(sentAtMs)) await this.monitor.refresh()
    if (this.isConfirmed(sentAtMs) && this.monitor.label === label) return
    const reason = 'it has lost a replica, and too few sentinels or nodes confirm that it is still the primary'
    throw new ClientError('CONNECTION', `${label} may have been replaced: ${reason}`)
  }
}

/** Resolves to undefined without permission for INFO. */
async function readReplicationInfo(send: NodeCommand): Promise<string | undefined> {
  const info = await send(['INFO', 'replication']).catch((error) => toClientError(error))
  if (!(info instanceof ClientError)) return String(info)
  if (info.code === 'REPLY') return undefined
  throw info
}

function countLiveReplicas(info: string): number {
  const lags = Array.from(info.matchAll(/^slave\d+:.*\bstate=online\b.*\blag=(\d+)/gm), ([, lag]) => Number(lag))
  return lags.filter((lagSeconds) => lagSeconds <= MAX_REPLICA_LAG_SECONDS).length
}

/** Verifies that a new connection reaches a primary. The node that reported its address may not know of a failover yet. */
async function assertPrimary(send: NodeCommand, resolver: PrimaryResolver): Promise<void> {
  // Without permission for INFO, a replica is detected by the errors of later writes.
  const role = /^role:(\w+)/m.exec((await readReplicationInfo(send)) ?? '')?.[1]
  if (role !== 'slave') return
  resolver.invalidate?.()
  throw new ClientError('CONNECTION', 'the node is a replica, not the primary')
}
