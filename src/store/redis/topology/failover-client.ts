/** A client that follows the primary. It resolves the primary's address before each connection attempt, and reconnects on a change. */

import type { Clock } from '../../../util/time/clock.js'
import { type BuiltinRedisClient, createBuiltinClient } from '../clients/builtin/client.js'
import { type ChannelListener, ClientError, type ConnectionListener, type NodeCommand, type RedisClient } from '../clients/client.js'
import type { NodeRedisOptions } from '../clients/node-redis/library.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { PrimaryMonitor, type PrimaryResolver } from './primary-monitor.js'

interface FailoverClientOptions {
  readonly resolver: PrimaryResolver
  /** The options common to all nodes: the connect timeout and the reconnect delay. */
  readonly options: NodeRedisOptions
  /** The passwords of all nodes, to be redacted from errors. */
  readonly secrets: readonly string[]
  /** Drops the connection, even a working one, if no primary has been found for this long. Default: never. */
  readonly staleAfterMs?: number | undefined
  readonly clock: Clock
}

/** Connects on first use. */
export class FailoverClient implements RedisClient {
  readonly library: string
  readonly wake = 'publish'
  readonly followsPrimary = true
  readonly isSingleServer = true
  readonly warnings = []
  readonly hasDedicatedConnection = true
  private readonly inner: BuiltinRedisClient
  private readonly monitor: PrimaryMonitor

  constructor({ resolver, options, secrets, staleAfterMs, clock }: FailoverClientOptions) {
    this.monitor = new PrimaryMonitor(resolver, clock, (reason) => this.inner.redirect(reason), staleAfterMs)
    const { monitor } = this
    this.inner = createBuiltinClient({
      options,
      get label() {
        return monitor.label
      },
      resolveOptions: async () => (await monitor.resolvePrimary()).options,
      validateConnection: (send) => assertPrimary(send, resolver),
      secrets,
      clock,
    })
    this.library = this.inner.library
  }

  get isUp(): boolean {
    return this.inner.isUp
  }

  connect(): void {
    this.inner.connect()
  }

  reconnect(): void {
    this.inner.reconnect()
    this.monitor.refresh()
  }

  refreshTopology(): void {
    this.monitor.refresh()
  }

  command(args: readonly string[]): Promise<unknown> {
    return this.inner.command(args)
  }

  sendOnExit(args: readonly string[]): void {
    this.inner.sendOnExit(args)
  }

  subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return this.inner.subscribe(channel, listener)
  }

  watch(listener: ConnectionListener): () => void {
    return this.inner.watch(listener)
  }

  keepProcessAlive(active: boolean): void {
    this.monitor.setBusy(active)
    this.inner.keepProcessAlive(active)
  }

  async close(): Promise<void> {
    await Promise.all([this.inner.close(), this.monitor.close()])
  }
}

/** Verifies that a new connection reaches a primary. The node that reported its address may not know of a failover yet. */
async function assertPrimary(send: NodeCommand, resolver: PrimaryResolver): Promise<void> {
  const info = await send(['INFO', 'replication']).catch((error) => toClientError(error))
  // Without permission for INFO, a replica is detected by the errors of later writes.
  if (info instanceof ClientError && info.code === 'REPLY') return
  if (info instanceof ClientError) throw info
  const role = /^role:(\w+)/m.exec(String(info))?.[1]
  if (role !== 'slave') return
  resolver.invalidate?.()
  throw new ClientError('CONNECTION', 'the node is a replica, not the primary')
}
