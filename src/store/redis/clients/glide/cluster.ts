/**
 * The adapter for an external Valkey GLIDE cluster client. GLIDE routes by key and follows redirections and failovers, but reports none of
 * it. After a failed command, this adapter therefore probes the key's node until it replies, and then makes waiting claims retry.
 */

import type { ChannelListener, ClientError, NodeCommand } from '../client.js'
import { findKeysByAddress, parseClusterSlots } from '../shared/cluster/cluster-slots.js'
import { createSender, GlideAdapter, type ProbeCommand } from './client.js'
import { BYTES_DECODER, isResponding } from './library.js'

const RANDOM_NODE = 'randomNode'

export class GlideClusterAdapter extends GlideAdapter {
  override readonly library = 'glide cluster'
  readonly isCluster = true

  override command(args: readonly string[], key?: string): Promise<unknown> {
    const options = { decoder: BYTES_DECODER, route: getRoute(key) }
    return this.send(args, options, (error) => {
      throw this.translateError(error, createProbeCommand(key))
    })
  }

  /** Queries the cluster, because GLIDE does not expose its node list. */
  async primaries(): Promise<readonly NodeCommand[]> {
    const owners = parseClusterSlots(await this.command(['CLUSTER', 'SLOTS']), '')
    return Array.from(findKeysByAddress(owners, String).values(), (key) => {
      // By key, because GLIDE may reach the node at another address than it announces, and its route by slot always selects slot 0.
      const options = { decoder: BYTES_DECODER, route: getRoute(key) }
      return (args) => createSender(this.client, options)(args)
    })
  }

  subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return this.subscribeChannel('sharded', channel, listener)
  }

  override reconnect(key?: string): void {
    this.startProbing(createProbeCommand(key))
  }

  /** Ignores a reported connection loss, which affects only one node. GLIDE continues to use the others. */
  protected override startProbing(probeCommand: ProbeCommand = createProbeCommand()): void {
    super.startProbing(probeCommand)
  }

  /** Marks the client as down only if a random node does not reply either. */
  protected override onProbeFailed(error: ClientError): void {
    void isResponding(this.client, ['PING'], { route: RANDOM_NODE }).then((hasResponded) => hasResponded || this.markDown(error))
  }

  /** Always notifies the listeners: claims on the recovered node may have missed messages, even if the cluster was never down. */
  protected override markUp(): void {
    super.markUp(true)
  }
}

/** Uses a command with a key if possible: only such a command makes GLIDE discover the node that replaced a failed one. */
function createProbeCommand(key?: string): ProbeCommand {
  return { args: key === undefined ? ['PING'] : ['TYPE', key], options: { route: getRoute(key) } }
}

function getRoute(key: string | undefined): unknown {
  return key === undefined ? RANDOM_NODE : { type: 'primarySlotKey', key }
}
