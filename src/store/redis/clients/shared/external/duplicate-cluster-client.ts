/**
 * The store's client when the application passes a Cluster client: the built-in one, connected only while that client is. The library
 * supplies the slot map and the settings of each node, because it may translate the addresses that the nodes announce.
 */

import { BuiltinClient } from '../../builtin/client.js'
import { BuiltinClusterClient } from '../../builtin/cluster.js'
import type { ClientError, ClientWarning } from '../../client.js'
import { SLOT_COUNT } from '../cluster/cluster-map.js'
import type { SlotOwners } from '../cluster/cluster-slots.js'
import { configureDuplicate } from './duplicate-client.js'
import type { ExternalClusterClient } from './external-cluster-client.js'

export class DuplicateClusterClient extends BuiltinClusterClient {
  override readonly library: string
  override readonly warnings: readonly ClientWarning[]
  readonly keyPrefix: string | undefined
  /** Whether a request has needed a connection yet. */
  private isWanted = false

  constructor(private readonly external: ExternalClusterClient) {
    super({ seeds: [], options: {}, label: external.library })
    this.library = external.library
    this.warnings = external.warnings
    this.keyPrefix = external.keyPrefix
    // While the library knows the nodes, our connections do not depend on the state of its own.
    external.watch({ up: () => this.isWanted && this.connect(), down: (error) => this.isUp || this.stop(error as ClientError) })
  }

  override get isUp(): boolean {
    return super.isUp && this.external.isReady
  }

  override connect(): void {
    this.isWanted = true
    if (!this.external.isUp) return this.external.connect()

    this.external.checkUntilDown()
    super.connect()
  }

  limitIdle(isUnused: () => boolean): (isBusy: boolean) => void {
    const disconnect = (reason: ClientError): void => {
      this.isWanted = false
      this.stop(reason)
      // Without a slot map, the next request waits for all primaries, as the first one does.
      this.owners = []
      this.primaryNodes = []
    }
    return this.external.trackIdle({ isUnused, disconnect })
  }

  /** Does nothing: the application's connections determine how long the process lives. */
  override keepProcessAlive(): void {}

  override async close(): Promise<void> {
    await Promise.all([super.close(), this.external.close()])
  }

  protected override get downReason(): ClientError {
    return this.external.lastError ?? super.downReason
  }

  protected override canReach(address: string): boolean {
    return this.external.map.getNode(address) !== undefined
  }

  protected override async findSlotOwners(): Promise<SlotOwners> {
    const primaries = this.map.primaries()
    // At first, nothing suggests that the library's map is stale.
    if (primaries.length > 0) await this.external.refresh(primaries)
    return Array.from({ length: SLOT_COUNT }, (_, slot) => this.external.getSlotOwner(slot))
  }

  protected override createNodeClient(address: string, onChannelMoved: (channel: string) => void): BuiltinClient {
    const getSettings = () => (this.external.isReady ? this.external.getSettings(address) : Promise.reject(this.downReason))
    return new BuiltinClient({ ...configureDuplicate(address, getSettings), mayBeProxy: false, onChannelMoved })
  }
}
