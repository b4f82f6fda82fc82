/**
 * The store for a list of nodes. At its first use it asks the nodes what they are, and makes the store that fits them. From then on, that
 * store does everything. If a node behaves as if its role had changed, all are asked again.
 */

import { runOutsideContext } from '../../../util/async/context.js'
import { majoritySize } from '../../../util/majority.js'
import { type Clock, systemClock } from '../../../util/time/clock.js'
import {
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type DowngradeReply,
  type HolderUpdate,
  type LockStore,
  OptionFailure,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  StoreFailure,
  type StoreFilter,
  type StoreSnapshot,
} from '../../store.js'
import { type BuiltinRedisClient, createBuiltinClient } from '../clients/builtin/client.js'
import { ClientError } from '../clients/client.js'
import { isCommandDenied } from '../clients/shared/library-errors.js'
import { classifyTopology, findPrimaryIndex, isUnknownTopology, type Topology, type UnknownTopology } from './classify.js'
import { type ProbeResult, probeNodes, type SeedNode } from './probe.js'
import { type DiscoveringStoreOptions, type TopologyStore, TopologyStoreFactory } from './topology-store-factory.js'

/** Values until the nodes have answered: the same as those of the stores. */
const CLAIM_WINDOW_MS = 5_000
const CHECK_EVERY_MS = 2_000
const CONNECT_TIMEOUT_MS = 5_000
/** When enough is known, the other nodes still have this time to answer. */
const GRACE_MS = 250
/** The nodes are asked again no more often than this. */
const ASK_AGAIN_MS = 1_000

const WHAT: Record<Topology['kind'], string> = {
  single: 'a single server',
  quorum: 'independent servers',
  replicas: 'a primary and its replicas',
  sentinels: 'sentinels, which see to that',
  cluster: 'a Cluster, which sees to that',
}

interface SessionEntry {
  readonly listener: SessionListener
  unsubscribe: (() => Promise<void>) | undefined
}

export class DiscoveringStore implements LockStore {
  readonly clock: Clock
  private readonly sessions = new Map<string, SessionEntry>()
  private readonly stores: TopologyStoreFactory
  private chosen: TopologyStore | undefined
  private nodes: readonly SeedNode[]
  private opening: Promise<LockStore> | undefined
  /** Why the last attempt to find out what the nodes are has failed. Then the listeners have to be told when one succeeds. */
  private failure: StoreFailure | undefined
  private askingAgain = false
  private askedAgainAtMs = Number.NEGATIVE_INFINITY
  private lastWarning: string | undefined
  private closed = false

  constructor(private readonly options: DiscoveringStoreOptions) {
    this.clock = options.clock ?? systemClock
    this.stores = new TopologyStoreFactory(options, this.clock, (code, message) => this.warn(code, message))
    this.nodes = this.makeNodes()
  }

  get claimWindowMs(): number {
    return this.chosen?.store.claimWindowMs ?? CLAIM_WINDOW_MS
  }

  get checkEveryMs(): number {
    return this.chosen?.store.checkEveryMs ?? CHECK_EVERY_MS
  }

  /** Not on several independent servers, which need several addresses. */
  get canAcquireBeforeSubscribe(): boolean {
    return this.nodes.length === 1
  }

  get hasResponded(): boolean {
    return this.chosen?.store.hasResponded ?? false
  }

  get lastError(): StoreFailure | undefined {
    if (this.chosen !== undefined) return this.chosen.store.lastError
    // With several nodes, the single problems do not tell whether enough nodes have answered.
    if (this.nodes.length > 1 && this.failure !== undefined) return this.failure
    const problems = this.nodes.flatMap(({ client }) => client.lastError?.message ?? [])
    return problems.length === 0 ? undefined : new StoreFailure('unreachable', problems.join('; '))
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    const entry: SessionEntry = { listener, unsubscribe: undefined }
    this.sessions.set(session, entry)
    const store = await this.open()
    const listening = store.listen(session, listener)
    // Another store may have taken over meanwhile. It listens for this session already.
    const isCurrent = () => store === this.chosen?.store || this.closed
    const leave = await listening.catch((error) => {
      if (isCurrent()) throw error
      return entry.unsubscribe
    })
    if (isCurrent()) entry.unsubscribe = leave
    return async () => {
      this.sessions.delete(session)
      await entry.unsubscribe?.()
    }
  }

  acquire(request: ClaimRequest): Promise<ClaimReply> {
    return this.carryOut((store) => store.acquire(request))
  }

  renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    return this.carryOut((store) => store.renew(name, id, ttlMs, holder, minReplicas))
  }

  release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return this.carryOut((store) => store.release(name, id, options))
  }

  query(filter: StoreFilter): Promise<StoreSnapshot> {
    return this.carryOut((store) => store.query(filter))
  }

  forceRelease(name: string, id?: string): Promise<number> {
    return this.carryOut((store) => store.forceRelease(name, id))
  }

  downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    return this.carryOut((store) => {
      if (store.downgrade !== undefined) return store.downgrade(name, id, fencingToken)
      throw new OptionFailure(
        'downgrade',
        name,
        'is not possible on several independent servers: release the lock and acquire it as a reader',
      )
    })
  }

  forget(name: string, text?: string): Promise<boolean> {
    return this.carryOut(async (store) => store.forget?.(name, text) ?? false)
  }

  async close(): Promise<void> {
    this.closed = true
    // Requests under way end with the connections.
    await Promise.all([this.chosen?.store.close(), ...this.nodes.map(({ client }) => client.close())])
  }

  private carryOut<T>(request: (store: LockStore) => Promise<T>): Promise<T> {
    const { chosen } = this
    if (chosen === undefined) return this.open().then(request)
    if (chosen.kind !== 'quorum') return request(chosen.store)
    return request(chosen.store).catch((error) => {
      // Another store has taken over meanwhile, and this one was closed. Requests have ids, so that they can be repeated.
      if (chosen === this.chosen || this.chosen === undefined || this.closed) throw error
      return request(this.chosen.store)
    })
  }

  /** Resolves to the store, when the nodes have said what they are. All callers share one attempt. */
  private open(): Promise<LockStore> {
    if (this.chosen !== undefined) return Promise.resolve(this.chosen.store)
    if (this.closed) return Promise.reject(closedFailure())
    // For all callers, so not in the async context of the first.
    this.opening ??= runOutsideContext(() =>
      this.discover().then(
        (chosen) => {
          this.opening = undefined
          this.chosen = chosen
          if (this.failure !== undefined) this.tellRestored()
          return chosen.store
        },
        (error) => {
          this.opening = undefined
          this.failure = error
          throw error
        },
      ),
    )
    return this.opening
  }

  private async discover(): Promise<TopologyStore> {
    const { nodes } = this
    for (const { client } of nodes) client.keepProcessAlive(true)
    const topology = await this.ask(nodes).finally(() => {
      for (const { client } of nodes) client.keepProcessAlive(false)
    })
    // Host names may lead to other machines by now. So connect anew before the next attempt.
    if (topology.kind === 'contradiction') for (const { client } of nodes) client.redirect(topology.reason)
    if (this.closed) throw closedFailure()
    return this.stores.create(nodes, this.check(topology))
  }

  private async ask(nodes: readonly SeedNode[]): Promise<Topology | UnknownTopology> {
    const least = this.options.option === 'sentinels' ? 1 : majoritySize(nodes.length)
    const isEnough = (asked: readonly ProbeResult[]) => {
      const found = classifyTopology(asked, least)
      return !isUnknownTopology(found) && (found.kind !== 'replicas' || findPrimaryIndex(asked) !== -1)
    }
    const limits = this.options.nodes.map(({ options }) => (options.socket as { connectTimeout?: number } | undefined)?.connectTimeout)
    const limitMs = Math.max(...limits.map((limit) => limit ?? CONNECT_TIMEOUT_MS))
    const asked = await probeNodes(nodes, { timeoutMs: limitMs, graceMs: GRACE_MS, clock: this.clock, isSufficient: isEnough })
    const only = asked[0]?.reply
    // If a single server does not let us use INFO, take it for a plain server.
    if (asked.length === 1 && only instanceof ClientError && isCommandDenied(only)) return { kind: 'single' }
    return classifyTopology(asked, least)
  }

  /** Checks that the nodes fit the options. @throws StoreFailure they don't, or can't be reached */
  private check(found: Topology | UnknownTopology): Topology {
    const { option, sentinelName, promoteAfterMs } = this.options
    if (isUnknownTopology(found)) {
      // A single address may lead to another server soon, because a failover is under way. So try again.
      if (found.kind === 'contradiction' && option === 'url') throw new StoreFailure('unreachable', `the server ${found.reason}`)
      if (found.kind === 'contradiction') this.refuse(found.reason)
      throw new StoreFailure(found.kind, found.reason)
    }
    if (promoteAfterMs !== undefined && found.kind !== 'replicas') {
      throw new OptionFailure('failover', 'promote', `needs a primary and its replicas, and not ${WHAT[found.kind]}`)
    }
    if (found.kind !== 'sentinels') {
      if (option === 'sentinels') this.refuse('must name sentinels, and these servers are not')
      if (sentinelName === undefined) return found
      throw new OptionFailure('sentinelName', sentinelName, 'has no effect: the nodes are not sentinels')
    }
    const { monitoredPrimaries: watches } = found
    const known = `the sentinels watch over ${watches.join(', ') || 'none'}`
    if (sentinelName === undefined && watches.length !== 1) throw new OptionFailure('sentinelName', sentinelName, `must be given: ${known}`)
    if (sentinelName !== undefined && !watches.includes(sentinelName)) {
      throw new OptionFailure('sentinelName', sentinelName, `must be one that they know: ${known}`)
    }
    return found
  }

  private refuse(reason: string): never {
    const addresses = this.nodes.map(({ label: describe }) => describe)
    throw new OptionFailure(this.options.option, addresses, reason)
  }

  private makeNodes(): SeedNode[] {
    return this.options.nodes.map(({ options, label: describe }) => {
      const client: BuiltinRedisClient = createBuiltinClient({
        options,
        label: describe,
        clock: this.clock,
        onDemoted: () => this.askAgain(),
      })
      let wasUp = false
      client.watch({
        up: () => {
          // The address may lead to another server now.
          if (this.chosen?.kind === 'quorum' && wasUp) this.askAgain()
          else if (this.chosen === undefined && this.failure !== undefined) this.open().catch(() => {})
          wasUp = true
        },
        down: () => {},
      })
      return { client, label: describe }
    })
  }

  /** Checks whether the store still fits the nodes. If the nodes do not fit together any more, it only warns, and the store goes on. */
  private askAgain(): void {
    const nowMs = this.clock.now()
    const { chosen } = this
    if (chosen === undefined || this.closed || this.askingAgain || nowMs < this.askedAgainAtMs + ASK_AGAIN_MS) return
    this.askingAgain = true
    this.askedAgainAtMs = nowMs
    const nodes = this.makeNodes()
    this.lookAgain(chosen, nodes)
      // The present store goes on. The next sign of a change leads here again.
      .catch((error) => this.warn('NODES', `the nodes could not be asked again: ${error.message}`))
      .finally(() => {
        this.askingAgain = false
      })
  }

  private async lookAgain(chosen: TopologyStore, nodes: readonly SeedNode[]): Promise<void> {
    const topology = this.changed(chosen, await this.ask(nodes))
    if (topology !== undefined) await this.replace(chosen, nodes, topology)
    else await Promise.all(nodes.map(({ client }) => client.close()))
  }

  /** What the nodes are now. Undefined: the same as before, or they do not fit together. */
  private changed(chosen: TopologyStore, found: Topology | UnknownTopology): Topology | undefined {
    if (this.closed || chosen !== this.chosen || found.kind === chosen.kind) return undefined
    try {
      // At the first look, other primaries are taken for former ones. Here they have been voters of a quorum.
      if (found.kind === 'replicas' && found.unrelatedPrimaries !== undefined) this.refuse(found.unrelatedPrimaries)
      return this.check(found)
    } catch (error) {
      if (error instanceof OptionFailure) this.warn('NODES', error.message)
      return undefined
    }
  }

  private async replace(former: TopologyStore, nodes: readonly SeedNode[], topology: Topology): Promise<void> {
    this.warn('NODES', `the roles of the nodes changed: from ${former.kind} to ${topology.kind}`)
    this.nodes = nodes
    this.chosen = this.stores.create(nodes, topology)
    const { store } = this.chosen
    await former.store.close()
    await Promise.allSettled(
      Array.from(this.sessions, async ([session, entry]) => {
        entry.unsubscribe = await store.listen(session, entry.listener)
      }),
    )
    this.tellRestored()
  }

  private tellRestored(): void {
    for (const { listener } of this.sessions.values()) listener.restored()
  }

  private warn(code: string, message: string): void {
    // During a failover the nodes are asked again and again. Warn only once.
    if (message === this.lastWarning) return
    this.lastWarning = message
    for (const { listener } of this.sessions.values()) listener.warning(code, message)
  }
}
