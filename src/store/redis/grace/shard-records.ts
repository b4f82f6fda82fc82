/**
 * Finds the grace record of each shard of a Cluster: the first of the numbered keys that is in one of its slots. A failover keeps the slots,
 * and so the key.
 */

import type { Clock } from '../../../util/time/clock.js'
import type { RoutingClient } from '../clients/builtin/cluster.js'
import { slotOf } from '../clients/shared/cluster/cluster-map.js'
import { findKeysByAddress, parseClusterSlots, type SlotOwners } from '../clients/shared/cluster/cluster-slots.js'
import type { CommandRunner } from '../pipeline/command-runner.js'
import type { Keyspace } from '../protocol/keys.js'

/** Only resharding changes which locks share a record. */
const MAX_MAP_AGE_MS = 10_000

export class ShardRecords {
  /** For a client that does not tell its slot map. */
  private fetched: { readonly owners: SlotOwners | undefined; readonly atMs: number } | undefined
  private cached: { readonly owners: SlotOwners | undefined; readonly keys: ReadonlyMap<string, string> } | undefined

  constructor(
    private readonly client: RoutingClient,
    private readonly commands: CommandRunner,
    private readonly keyspace: Keyspace,
    private readonly clock: Clock,
  ) {}

  /** Returns the key of the record that covers a lock, or undefined if no known shard has its slot. */
  getKey(name: string): string | undefined {
    return this.getKeysByAddress().get(this.owners?.[slotOf(this.keyspace.stateKey(name))] ?? '')
  }

  get allKeys(): string[] {
    return [...this.getKeysByAddress().values()]
  }

  /** Reads the slot map, unless the client has one or the last is recent. */
  async refresh(): Promise<void> {
    const nowMs = this.clock.now()
    const isRecent = this.fetched !== undefined && nowMs - this.fetched.atMs < MAX_MAP_AGE_MS
    if (this.client.slotOwners !== undefined || isRecent) return
    this.fetched = { owners: parseClusterSlots(await this.commands.command(['CLUSTER', 'SLOTS']), ''), atMs: nowMs }
  }

  private get owners(): SlotOwners | undefined {
    return this.client.slotOwners ?? this.fetched?.owners
  }

  private getKeysByAddress(): ReadonlyMap<string, string> {
    const { owners, keyspace } = this
    if (this.cached !== undefined && this.cached.owners === owners) return this.cached.keys

    // If the prefix has a hash tag, that selects the slot of all keys.
    const tagCount = /{[^}]+}/.test(keyspace.prefix) ? 1 : undefined
    const keys = findKeysByAddress(owners, (tag) => keyspace.graceKey(tag), tagCount)
    this.cached = { owners, keys }
    return keys
  }
}
