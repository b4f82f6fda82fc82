/** A client that follows the primary. It resolves the primary's address before each connection attempt, and reconnects on a change. */

import type { Clock } from '../../../util/time/clock.js'
import { BuiltinClient } from '../clients/builtin/client.js'
import { ClientError, type NodeCommand } from '../clients/client.js'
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

/** Connects on first use. */
export class FailoverClient extends BuiltinClient {
  readonly isSingleServer = true
  private readonly monitor: PrimaryMonitor

  constructor({ resolver, options, staleAfterMs, clock }: FailoverClientOptions) {
    const monitor = new PrimaryMonitor(resolver, clock, (reason) => this.redirect(reason), staleAfterMs)
    super({
      options,
      get label() {
        return monitor.label
      },
      resolveOptions: async () => (await monitor.resolvePrimary()).options,
      validateConnection: (send) => assertPrimary(send, resolver),
      mayBeProxy: false,
      clock,
    })
    this.monitor = monitor
  }

  override get followsPrimary(): boolean {
    return true
  }

  /** The advice about a configured address does not fit a discovered one. Requests learn the cause through their listener. */
  override get lastError(): undefined {
    return undefined
  }

  override reconnect(): void {
    super.reconnect()
    this.monitor.refresh()
  }

  override refreshTopology(): void {
    this.monitor.refresh()
  }

  override keepProcessAlive(active: boolean): void {
    this.monitor.setBusy(active)
    super.keepProcessAlive(active)
  }

  override async close(): Promise<void> {
    await Promise.all([super.close(), this.monitor.close()])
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
