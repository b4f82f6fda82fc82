/** A client that is always connected to the primary. Each attempt to connect asks where that is, and when it changes, the client connects anew. */

import type { Clock } from '../../../util/time/clock.js'
import { type BuiltinRedisClient, createBuiltinClient } from '../clients/builtin/client.js'
import { type ChannelListener, ClientError, type ConnectionListener, type NodeCommand, type RedisClient } from '../clients/client.js'
import type { NodeRedisOptions } from '../clients/node-redis/transport.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { PrimaryMonitor, type PrimaryResolver } from './primary-monitor.js'

export interface FailoverClientOptions {
  readonly resolver: PrimaryResolver
  /** Options for connections to all nodes: the time limit of an attempt, and the wait before the next. */
  readonly options: NodeRedisOptions
  /** The passwords for all nodes, to keep them out of errors. */
  readonly secrets: readonly string[]
  /** Gives up the connection if no primary was found for so long, even if it still works. Default: never. */
  readonly staleAfterMs?: number | undefined
  readonly clock: Clock
}

/** Makes a client that connects at its first use. */
export function createFailoverClient(options: FailoverClientOptions): RedisClient {
  return new FailoverClient(options)
}

class FailoverClient implements RedisClient {
  readonly library: string
  readonly wake = 'publish'
  readonly followsPrimary = true
  readonly warnings = []
  private readonly inner: BuiltinRedisClient
  private readonly lookout: PrimaryMonitor

  constructor({ resolver: finder, options, secrets, staleAfterMs: doubtAfterMs, clock }: FailoverClientOptions) {
    this.lookout = new PrimaryMonitor(finder, clock, (reason) => this.inner.redirect(reason), doubtAfterMs)
    const { lookout } = this
    this.inner = createBuiltinClient({
      options,
      get label() {
        return lookout.label
      },
      resolveOptions: async () => (await lookout.resolvePrimary()).options,
      validateConnection: (send) => expectPrimary(send, finder),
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
    this.lookout.refresh()
  }

  refreshTopology(): void {
    this.lookout.refresh()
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
    this.lookout.setBusy(active)
    this.inner.keepProcessAlive(active)
  }

  async close(): Promise<void> {
    await Promise.all([this.inner.close(), this.lookout.close()])
  }
}

/** Checks that a new connection leads to a primary: the node that named it may not know of a failover yet. */
async function expectPrimary(send: NodeCommand, finder: PrimaryResolver): Promise<void> {
  const info = await send(['INFO', 'replication']).catch((error) => toClientError(error))
  // Without the right to use INFO, errors of later writes will tell.
  if (isFailure(info) && info.code === 'REPLY') return
  if (isFailure(info)) throw info
  const role = /^role:(\w+)/m.exec(String(info))?.[1]
  if (role !== 'slave') return
  finder.invalidate?.()
  throw new ClientError('CONNECTION', 'it is a replica, and not the primary')
}

function isFailure(value: unknown): value is ClientError {
  return value instanceof ClientError
}
