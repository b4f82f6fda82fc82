/**
 * The lock store for a list of Redis addresses. On first use it probes the nodes to discover their topology, creates the matching store,
 * and delegates everything to that store. If a node behaves as if its role had changed, discovery runs again.
 */

import { runOutsideContext } from '../../../util/async/context.js'
import { majoritySize } from '../../../util/majority.js'
import { type Clock, systemClock } from '../../../util/time/clock.js'
import { type LossListener, type LossMonitor, ONLY_SERVER } from '../../loss-monitor.js'
import type { PoolRequest } from '../../pools.js'
import {
  ALL_CAPABILITIES,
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
  type ReplaceReply,
  type ReplaceRequest,
  type SessionListener,
  StoreFailure,
  type StoreFilter,
  type StoreSnapshot,
} from '../../store.js'
import { BuiltinClient } from '../clients/builtin/client.js'
import { ClientError } from '../clients/client.js'
import { isCommandDenied } from '../clients/shared/library-errors.js'
import { classifyTopology, findPrimaryIndex, isUnknownTopology, type Topology, type UnknownTopology } from './classify.js'
import { type ProbeResult, probeNodes, type SeedNode } from './probe.js'
import { type DiscoveringStoreOptions, type TopologyStore, TopologyStoreFactory } from './topology-store-factory.js'

/** Used until discovery completes. They equal the defaults of the stores. */
const CLAIM_WINDOW_MS = 5_000
const CHECK_EVERY_MS = 2_000
const CONNECT_TIMEOUT_MS = 5_000
/** How long to wait for the remaining nodes once the topology is known. */
const PROBE_GRACE_MS = 250
/** The minimum interval between rediscoveries. */
const MIN_REDISCOVERY_INTERVAL_MS = 1_000

const TOPOLOGY_DESCRIPTIONS: Record<Topology['kind'], string> = {
  single: 'a single server',
  quorum: 'independent servers',
  replicas: 'a primary and its replicas',
  sentinels: 'sentinels, which handle failover themselves',
  cluster: 'a Cluster, which handles failover itself',
}

interface SessionEntry {
  readonly listener: SessionListener
  unsubscribe: (() => Promise<void>) | undefined
}

export class DiscoveringStore implements LockStore {
  readonly capabilities = ALL_CAPABILITIES
  readonly clock: Clock
  readonly lossMonitor: LossMonitor = {
    // Before discovery, the check assumes one server, so that it costs no round trip in the usual case.
    getServer: (name) => (this.current === undefined ? ONLY_SERVER : this.current.store.lossMonitor?.getServer(name)),
    watch: (listener) => {
      this.lossListeners.set(listener, this.current?.store.lossMonitor?.watch(listener))
      return () => {
        this.lossListeners.get(listener)?.()
        this.lossListeners.delete(listener)
      }
    },
    check: (server, check) => this.delegate(async (store) => store.lossMonitor?.check(server, check)),
    findGracePeriod: () => this.delegate(async (store) => store.lossMonitor?.findGracePeriod()),
  }
  /** Each with the function that removes it from the current store. */
  private readonly lossListeners = new Map<LossListener, (() => void) | undefined>()
  private readonly sessions = new Map<string, SessionEntry>()
  private readonly factory: TopologyStoreFactory
  private current: TopologyStore | undefined
  private nodes: readonly SeedNode[]
  private opening: Promise<LockStore> | undefined
  /** Why the last discovery failed. If set, the listeners must be notified when a later one succeeds. */
  private discoveryFailure: StoreFailure | undefined
  private isRediscovering = false
  private rediscoveredAtMs = Number.NEGATIVE_INFINITY
  private lastWarning: string | undefined
  private closed = false

  constructor(private readonly options: DiscoveringStoreOptions) {
    this.clock = options.clock ?? systemClock
    this.factory = new TopologyStoreFactory(options, this.clock, (code, message) => this.warn(code, message))
    this.nodes = this.createSeedNodes()
  }

  get claimWindowMs(): number {
    return this.current?.store.claimWindowMs ?? CLAIM_WINDOW_MS
  }

  get checkEveryMs(): number {
    return this.current?.store.checkEveryMs ?? CHECK_EVERY_MS
  }

  get verifyEveryMs(): number | undefined {
    return this.current?.store.verifyEveryMs
  }

  /** A quorum does not allow this, and any list of several addresses may turn out to be a quorum. */
  get canAcquireBeforeSubscribe(): boolean {
    return this.nodes.length === 1
  }

  get isQuorum(): boolean | undefined {
    return this.current?.store.isQuorum
  }

  get lastReplyAtMs(): number | undefined {
    return this.current?.store.lastReplyAtMs
  }

  get lastPartialReplyAtMs(): number | undefined {
    return this.current?.store.lastPartialReplyAtMs
  }

  get hasAnswered(): boolean {
    return this.current?.store.hasAnswered ?? false
  }

  get lastError(): StoreFailure | undefined {
    if (this.current !== undefined) return this.current.store.lastError
    // With several nodes, the individual errors do not show whether enough nodes have replied.
    if (this.nodes.length > 1 && this.discoveryFailure !== undefined) return this.discoveryFailure
    const messages = this.nodes.flatMap(({ client }) => client.lastError?.message ?? [])
    return messages.length === 0 ? undefined : new StoreFailure('unreachable', messages.join('; '))
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    const entry: SessionEntry = { listener, unsubscribe: undefined }
    this.sessions.set(session, entry)
    const store = await this.open()
    const listening = store.listen(session, listener)
    // Another store may have taken over in the meantime. That store has already subscribed for this session.
    const isCurrent = () => store === this.current?.store || this.closed
    const unsubscribe = await listening.catch((error) => {
      if (isCurrent()) throw error
      return entry.unsubscribe
    })
    if (isCurrent()) entry.unsubscribe = unsubscribe
    return async () => {
      this.sessions.delete(session)
      await entry.unsubscribe?.()
    }
  }

  acquire(request: ClaimRequest): Promise<ClaimReply> {
    return this.delegate((store) => store.acquire(request))
  }

  renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    return this.delegate((store) => store.renew(name, id, ttlMs, holder, minReplicas))
  }

  release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return this.delegate((store) => store.release(name, id, options))
  }

  query(filter: StoreFilter): Promise<StoreSnapshot> {
    return this.delegate((store) => store.query(filter))
  }

  forceRelease(name: string, id?: string, warn?: (message: string) => void): Promise<number> {
    return this.delegate((store) => store.forceRelease(name, id, warn))
  }

  downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    return this.delegate((store) => {
      if (store.downgrade !== undefined) return store.downgrade(name, id, fencingToken)
      throw new OptionFailure('downgrade', name, 'is not supported on a Redis quorum. Release the lock and acquire a read lock')
    })
  }

  replacePermits(request: ReplaceRequest): Promise<ReplaceReply> {
    return this.delegate((store) => {
      if (store.replacePermits !== undefined) return store.replacePermits(request)
      throw new OptionFailure('replacePermits', request.name, 'is not supported on a Redis quorum')
    })
  }

  get hasPools(): boolean | undefined {
    return this.current?.store.hasPools
  }

  poolPermits(request: PoolRequest): Promise<void> {
    return this.delegate(async (store) => store.poolPermits?.(request))
  }

  forget(name: string, text?: string): Promise<boolean> {
    return this.delegate(async (store) => store.forget?.(name, text) ?? false)
  }

  getResultTtlMs(name: string): Promise<number> {
    return this.delegate(async (store) => store.getResultTtlMs?.(name) ?? 0)
  }

  async close(): Promise<void> {
    this.closed = true
    // A quorum still needs its connections, to finish restoring a vote.
    await this.current?.store.close()
    // Closing the connections also fails a discovery in flight.
    await Promise.all(this.nodes.map(({ client }) => client.close()))
  }

  private delegate<T>(request: (store: LockStore) => Promise<T>): Promise<T> {
    const { current } = this
    if (current === undefined) return this.open().then(request)
    if (current.kind !== 'quorum') return request(current.store)
    return request(current.store).catch((error) => {
      // Retry if another store has taken over and this one was closed. Requests have ids, so they are safe to repeat.
      if (current === this.current || this.current === undefined || this.closed) throw error
      return request(this.current.store)
    })
  }

  /** Resolves to the store once the topology is known. Concurrent callers share one discovery. */
  private open(): Promise<LockStore> {
    if (this.current !== undefined) return Promise.resolve(this.current.store)
    if (this.closed) return Promise.reject(closedFailure())
    // Discovery serves all callers, so it must not run in the first caller's async context.
    this.opening ??= runOutsideContext(() =>
      this.discover().then(
        (current) => {
          this.opening = undefined
          this.setCurrent(current)
          if (this.discoveryFailure !== undefined) this.notifyRestored()
          return current.store
        },
        (error) => {
          this.opening = undefined
          this.discoveryFailure = error
          throw error
        },
      ),
    )
    return this.opening
  }

  private async discover(): Promise<TopologyStore> {
    const { nodes } = this
    for (const { client } of nodes) client.keepProcessAlive(true)
    const topology = await this.probeTopology(nodes).finally(() => {
      for (const { client } of nodes) client.keepProcessAlive(false)
    })
    // The host names may resolve to other machines by now, so reconnect before the next attempt.
    if (topology.kind === 'contradiction') for (const { client } of nodes) client.redirect(topology.reason)
    if (this.closed) throw closedFailure()
    return this.factory.create(nodes, this.validateTopology(topology))
  }

  private async probeTopology(nodes: readonly SeedNode[]): Promise<Topology | UnknownTopology> {
    const minReplies = this.options.option === 'sentinels' ? 1 : majoritySize(nodes.length)
    const isSufficient = (results: readonly ProbeResult[]) => {
      const topology = classifyTopology(results, minReplies)
      return !isUnknownTopology(topology) && (topology.kind !== 'replicas' || findPrimaryIndex(results) !== -1)
    }
    const timeouts = this.options.nodes.map(({ options }) => (options.socket as { connectTimeout?: number } | undefined)?.connectTimeout)
    const timeoutMs = Math.max(...timeouts.map((ms) => ms ?? CONNECT_TIMEOUT_MS))
    const results = await probeNodes(nodes, { timeoutMs, graceMs: PROBE_GRACE_MS, clock: this.clock, isSufficient })
    const firstReply = results[0]?.reply
    // A single server that denies INFO is assumed to be standalone.
    if (results.length === 1 && firstReply instanceof ClientError && isCommandDenied(firstReply)) return { kind: 'single' }
    return classifyTopology(results, minReplies)
  }

  /** Checks that the topology matches the options. @throws StoreFailure if it does not, or if the nodes are unreachable */
  private validateTopology(topology: Topology | UnknownTopology): Topology {
    const { option, sentinelName, promoteAfterMs } = this.options
    if (isUnknownTopology(topology)) {
      // During a failover, a single address may soon resolve to another server, so report a transient failure.
      if (topology.kind === 'contradiction' && option === 'url') throw new StoreFailure('unreachable', `url ${topology.reason}`)
      if (topology.kind === 'contradiction') this.rejectNodes(topology.reason)
      throw new StoreFailure(topology.kind, topology.reason)
    }

    if (promoteAfterMs !== undefined && topology.kind !== 'replicas') {
      throw new OptionFailure('failover', 'promote', `requires a primary and its replicas, not ${TOPOLOGY_DESCRIPTIONS[topology.kind]}`)
    }

    if (topology.kind !== 'sentinels') {
      if (option === 'sentinels') this.rejectNodes('must list sentinels, but these servers are not sentinels')
      if (sentinelName === undefined) return topology
      throw new OptionFailure('sentinelName', sentinelName, 'has no effect: the nodes are not sentinels')
    }

    const { monitoredPrimaries } = topology
    const hint = `the sentinels monitor ${monitoredPrimaries.join(', ') || 'none'}`
    if (sentinelName === undefined && monitoredPrimaries.length !== 1) {
      throw new OptionFailure('sentinelName', sentinelName, `is required: ${hint}`)
    }
    if (sentinelName !== undefined && !monitoredPrimaries.includes(sentinelName)) {
      throw new OptionFailure('sentinelName', sentinelName, `must be the name of a monitored primary: ${hint}`)
    }
    return topology
  }

  private rejectNodes(reason: string): never {
    const addresses = this.nodes.map(({ label }) => label)
    throw new OptionFailure(this.options.option, addresses, reason)
  }

  private createSeedNodes(): SeedNode[] {
    return this.options.nodes.map(({ options, label }) => {
      const client = new BuiltinClient({ options, label, clock: this.clock, onDemoted: () => this.startRediscovery() })
      let wasUp = false
      client.watch({
        up: () => {
          // After a reconnect, the address may belong to another server.
          if (this.current?.kind === 'quorum' && wasUp) this.startRediscovery()
          else if (this.current === undefined && this.discoveryFailure !== undefined) this.open().catch(() => {})
          wasUp = true
        },
        down: () => {},
      })
      return { client, label }
    })
  }

  /** Checks whether the store still matches the topology. If the nodes have become inconsistent, it only warns and keeps the store. */
  private startRediscovery(): void {
    const nowMs = this.clock.now()
    const { current } = this
    if (current === undefined || this.closed || this.isRediscovering || nowMs < this.rediscoveredAtMs + MIN_REDISCOVERY_INTERVAL_MS) return
    this.isRediscovering = true
    this.rediscoveredAtMs = nowMs
    const nodes = this.createSeedNodes()
    this.rediscover(current, nodes)
      // Keep the current store. The next sign of a change triggers another rediscovery.
      .catch((error) => this.warn('NODES', `Failed to refresh the Redis topology: ${error.message}`))
      .finally(() => {
        this.isRediscovering = false
      })
  }

  private async rediscover(current: TopologyStore, nodes: readonly SeedNode[]): Promise<void> {
    const topology = this.getChangedTopology(current, await this.probeTopology(nodes))
    if (topology !== undefined) await this.replaceStore(current, nodes, topology)
    else await Promise.all(nodes.map(({ client }) => client.close()))
  }

  /** Returns the new topology, or undefined if it is unchanged or inconsistent. */
  private getChangedTopology(current: TopologyStore, topology: Topology | UnknownTopology): Topology | undefined {
    if (this.closed || current !== this.current || topology.kind === current.kind) return undefined
    try {
      // The first discovery treats unrelated primaries as former primaries. Here they are known to have been quorum nodes.
      if (topology.kind === 'replicas' && topology.unrelatedPrimaries !== undefined) this.rejectNodes(topology.unrelatedPrimaries)
      return this.validateTopology(topology)
    } catch (error) {
      if (error instanceof OptionFailure) this.warn('NODES', `The Redis nodes no longer match the options: ${error.message}`)
      return undefined
    }
  }

  private async replaceStore(previous: TopologyStore, nodes: readonly SeedNode[], topology: Topology): Promise<void> {
    this.warn('NODES', `The Redis topology changed from ${previous.kind} to ${topology.kind}`)
    this.nodes = nodes
    const { store } = this.setCurrent(this.factory.create(nodes, topology))
    for (const listener of this.lossListeners.keys()) listener.onDoubt()
    await previous.store.close()
    await Promise.allSettled(
      Array.from(this.sessions, async ([session, entry]) => {
        entry.unsubscribe = await store.listen(session, entry.listener)
      }),
    )
    this.notifyRestored()
  }

  private setCurrent(current: TopologyStore): TopologyStore {
    this.current = current
    for (const listener of this.lossListeners.keys()) this.lossListeners.set(listener, current.store.lossMonitor?.watch(listener))
    return current
  }

  private notifyRestored(): void {
    for (const { listener } of this.sessions.values()) listener.restored()
  }

  private warn(code: string, message: string): void {
    // Rediscovery runs repeatedly during a failover. Warn only once.
    if (message === this.lastWarning) return
    this.lastWarning = message
    for (const { listener } of this.sessions.values()) listener.warning(code, message)
  }
}
