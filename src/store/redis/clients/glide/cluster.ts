/**
 * The adapter to a caller's Valkey GLIDE client of a Cluster. GLIDE finds the node of a key by itself, and follows redirections and
 * failovers, but does not report any of that. So after a failed command, this asks the node of its key until it answers. Then claims ask
 * again.
 */

import type { ChannelListener, ClientError, NodeCommand } from '../client.js'
import { parseClusterSlots } from '../shared/cluster/cluster-slots.js'
import { decodeReply, GlideAdapter, type ProbeCommand } from './client.js'
import { BYTES_DECODER, translateGlideError } from './library.js'

const ANY = 'randomNode'

export class GlideClusterAdapter extends GlideAdapter {
  override readonly library = 'glide cluster'
  readonly isCluster = true

  /** Does nothing, because a Cluster has only one database. */
  override pinDatabase(): void {}

  override command(args: readonly string[], key?: string): Promise<unknown> {
    const options = { decoder: BYTES_DECODER, route: routeTo(key) }
    return this.send(args, options, (error) => {
      throw this.translateError(error, questionTo(key))
    })
  }

  /** Asks the Cluster, because GLIDE does not show its own list. */
  async primaries(): Promise<readonly NodeCommand[]> {
    const owners = parseClusterSlots(await this.command(['CLUSTER', 'SLOTS']), this.seed)
    const addresses = new Set(owners?.filter((owner) => owner !== undefined))
    return Array.from(addresses, (address) => {
      const [host, port] = [address.slice(0, address.lastIndexOf(':')), Number(address.slice(address.lastIndexOf(':') + 1))]
      const options = { decoder: BYTES_DECODER, route: { type: 'routeByAddress', host, port } }
      return (args) => this.client.customCommand(args, options).then(decodeReply, (error) => Promise.reject(translateGlideError(error)))
    })
  }

  subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return this.subscribeChannel('sharded', channel, listener)
  }

  override reconnect(key?: string): void {
    this.startProbing(questionTo(key))
  }

  /** Ignores a reported loss, which is about one node only. GLIDE goes on with the others. */
  protected override startProbing(question: ProbeCommand = questionTo()): void {
    super.startProbing(question)
  }

  /** Asks any node, because the others may be up. */
  protected override onProbeFailed(error: ClientError): void {
    this.client.customCommand(['PING'], { route: ANY }).then(
      () => {},
      (alike) => (translateGlideError(alike).code === 'REPLY' ? undefined : this.markDown(error)),
    )
  }

  /** Always tells the watchers: claims on that node may have missed messages, although the Cluster was never down. */
  protected override markUp(): void {
    super.markUp(true)
  }

  private get seed(): string {
    const [first] = (this.client.config?.addresses ?? []) as { readonly host?: string }[]
    return first?.host ?? ''
  }
}

/** A command with a key, if there is one: only then GLIDE finds out which node has taken the place of a lost one. */
function questionTo(key?: string): ProbeCommand {
  return { args: key === undefined ? ['PING'] : ['TYPE', key], options: { route: routeTo(key) } }
}

function routeTo(key: string | undefined): unknown {
  return key === undefined ? ANY : { type: 'primarySlotKey', key }
}
