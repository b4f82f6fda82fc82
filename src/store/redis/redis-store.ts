/**
 * The store on one Redis or Valkey server, version 6 or later, or on a Cluster. A script carries out all operations: `lua/batch.lua`.
 *
 * `keys.ts` makes the names of keys and channels, `exchange.ts` sends requests, `replies.ts` reads the answers, and `inbox.ts` receives messages.
 */

import { getSessionId } from '../../util/claim-id.js'
import { type Clock, systemClock } from '../../util/time/clock.js'
import {
  type ClaimReply,
  type ClaimRequest,
  type DowngradeReply,
  type HolderUpdate,
  type LockStore,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  StoreFailure,
  type StoreFilter,
  type StoreSnapshot,
} from '../store.js'
import type { NodeCommand, RedisClient } from './clients/client.js'
import { checkReplicaAck, getReplicaAck, type ReplicaAck } from './pipeline/replica-ack-queue.js'
import { ScriptPipeline } from './pipeline/script-pipeline.js'
import { getKeyTypes, Keyspace } from './protocol/keys.js'
import { addOnceMarker } from './protocol/once-marker.js'
import * as replies from './protocol/replies.js'
import { Subscriber } from './pubsub/subscriber.js'
import { type LockProtocol, scriptFor } from './script.js'

export interface RedisStoreOptions {
  client: RedisClient
  /** The beginning of all keys and channels. */
  prefix: string
  clock?: Clock
  /** Default 5,000. Must be more than twice `checkEveryMs`, or a waiter would lose its turn if the message was lost. */
  claimWindowMs?: number
  /** Default 2,000, or 200 if the client can't receive messages. */
  checkEveryMs?: number
  /** A waiter is dropped if it has not asked for so long. Default 10,000. */
  waiterLifeMs?: number
  /** How many operations travel in one call, at most. Default 128. */
  batchLimit?: number | undefined
  /** For a server of a quorum: the key in which it notes whether it may vote, and the time in µs that is proposed to all servers. */
  voter?: { readonly key: string; getProposedUs(): number } | undefined
  /** Default `queue`. */
  protocol?: LockProtocol
}

/** How many names a query asks for at a time. With very many at once, the last answers would come too late, and other requests would have to wait. */
const NAMES_TOGETHER = 1_000
/** How many keys one call of SCAN looks at, and how many calls a query makes at most. */
const SCAN_KEYS = 1_000
const SCAN_ROUNDS = 100_000

export class RedisStore implements LockStore {
  readonly clock: Clock
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  private readonly client: RedisClient
  private readonly keys: Keyspace
  private readonly exchange: ScriptPipeline
  private readonly inbox: Subscriber
  private readonly voter: RedisStoreOptions['voter']
  private readonly warnings = new Map<string, string>()
  private readonly unwatch: () => void
  private inspected = false

  constructor(options: RedisStoreOptions) {
    const { protocol = 'queue' } = options
    this.client = options.client
    const pushes = protocol === 'queue' && this.client.wake !== 'none'
    this.clock = options.clock ?? systemClock
    this.keys = new Keyspace(options.prefix)
    this.claimWindowMs = options.claimWindowMs ?? 5_000
    this.checkEveryMs = options.checkEveryMs ?? (pushes ? 2_000 : 200)
    const script = scriptFor({
      inboxPrefix: this.keys.inboxPrefix,
      claimWindowMs: this.claimWindowMs,
      waiterLifeMs: options.waiterLifeMs ?? 10_000,
      // halocksmith 2 supported neither a Cluster nor a quorum.
      oldPrefix: this.client.isCluster || options.voter !== undefined ? undefined : options.prefix,
      protocol,
      voterKey: options.voter?.key,
    })
    this.client.pinDatabase?.(script.source)
    this.voter = options.voter
    this.exchange = new ScriptPipeline(this.client, this.clock, script, options.batchLimit, (key, failure) =>
      this.explainConflict(key, failure),
    )
    this.inbox = new Subscriber(this.client, this.clock, this.keys, this.exchange, pushes, (code, message) => this.warn(code, message))
    this.unwatch = this.client.watch({
      up: () => this.inbox.listeners.forEach((listener) => listener.restored()),
      down: (error) => this.inbox.listeners.forEach((listener) => listener.disconnected(error, this.client.followsPrimary === true)),
    })
  }

  /** Not on one of several independent servers: a claim has to be the same on all of them, and says whether it can be woken. */
  get canAcquireBeforeSubscribe(): boolean {
    return this.voter === undefined && this.client.exitUsesSubscriber !== true
  }

  get hasResponded(): boolean {
    return this.exchange.hasResponded
  }

  get lastError(): StoreFailure | undefined {
    const { lastError: problem } = this.client
    return problem === undefined ? undefined : replies.toStoreFailure(problem)
  }

  load(): Promise<void> | undefined {
    return this.client.load?.()
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    for (const { code, message } of this.client.warnings) this.warn(code, message)
    // Later warnings reach this listener too. Tell it those that are known already.
    const known = [...this.warnings]
    const leave = await this.inbox.addSession(session, listener)
    for (const [code, message] of known) listener.warning(code, message)
    void this.inspectServer()
    return leave
  }

  acquire(request: ClaimRequest): Promise<ClaimReply> {
    return this.claim(request, request.queue ? '1' : '0')
  }

  /** The same as `acquire` with a place in the queue. But first it gives back a grant with a token up to this one, to the first in the queue. */
  yieldGrant(request: ClaimRequest, fencingToken: number): Promise<ClaimReply> {
    return this.claim(request, `2:${fencingToken}`)
  }

  /** Gives back a grant with a token up to this one, and asks for nothing. */
  releaseGrant(request: ClaimRequest, fencingToken: number): Promise<ClaimReply> {
    return this.claim(request, `3:${fencingToken}`)
  }

  private claim(request: ClaimRequest, queue: string): Promise<ClaimReply> {
    const { id, permits, limit, ttlMs, priority, ticket } = request
    const info = request.acceptCachedResult === true ? addOnceMarker(request.info) : request.info
    const mode = request.mode === 'exclusive' ? 'x' : 'c'
    const session = getSessionId(id)
    const wake = this.inbox.getWakeCode(session, request.name)
    const letter = request.steal === true ? 'S' : request.acceptCachedResult === true ? 'O' : 'A'
    const text = `${letter} ${id} ${mode} ${permits} ${limit} ${ttlMs} ${priority} ${ticket} ${queue} ${wake} ${info}`
    const confirmation = getReplicaAck(request.minReplicas, ttlMs)
    const read = confirmation === undefined ? replies.parseClaimReply : confirmedClaim(confirmation)
    const reply = this.send(request.name, text, read, confirmation)
    if (wake === 'p' && ticket > 0) this.inbox.requestHeartbeat(session, request.name)
    if (wake === 'c' && this.client.isCluster === true) void this.inbox.subscribeShardedIfWaiting(request, reply)
    return reply
  }

  renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    const text = holder === undefined ? `R ${id} ${ttlMs}` : `R ${id} ${ttlMs} ${holder.fencingToken} ${holder.info}`
    const confirmation = getReplicaAck(minReplicas, ttlMs)
    const read = (answer: replies.OperationReply) => {
      const reply = replies.parseRenewReply(answer, ttlMs)
      if (reply.status === 'held' && confirmation !== undefined) checkReplicaAck(confirmation, answer.ackedReplicas, 'renewal')
      return reply
    }
    return this.send(name, text, read, confirmation)
  }

  release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const fields = `${id} ${options?.keepMs ?? 0} ${options?.withdraw === true ? 1 : 0} ${options?.fencingToken ?? 0}`
    const outcome = options?.outcome
    if (outcome === undefined) return this.send(name, `L ${fields}`, replies.parseReleaseReply)
    const text = `D ${outcome.keepMs} ${fields.length} ${fields}${outcome.text}`
    return this.send(name, text, replies.parseReleaseReply).catch((error) => Promise.reject(withoutRoom(error)))
  }

  forceRelease(name: string, id?: string): Promise<number> {
    return this.send(name, id === undefined ? 'F' : `F ${id}`, replies.parseCountReply)
  }

  downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    return this.send(name, `W ${id} ${fencingToken}`, replies.parseDowngradeReply)
  }

  async forget(name: string, text?: string): Promise<boolean> {
    return (await this.send(name, text === undefined ? 'G' : `G =${text}`, replies.parseCountReply)) === 1
  }

  async query(filter: StoreFilter): Promise<StoreSnapshot> {
    const found: StoreSnapshot = { held: [], pending: [] }
    // SCAN may return a name twice.
    const seen = new Set<string>()
    const look = async (names: readonly string[]) => {
      const all = await Promise.all(names.map(async (name) => ({ name, one: await this.inspect(name, filter) })))
      for (const { name, one } of all) {
        if (one === replies.EMPTY_SNAPSHOT || seen.has(name)) continue
        seen.add(name)
        for (const holder of one.held) found.held.push(holder)
        for (const waiter of one.pending) found.pending.push(waiter)
      }
    }
    if (filter.name === undefined) await this.eachNames(filter.prefix ?? '', look)
    else await look([filter.name])
    return found
  }

  async close(): Promise<void> {
    this.unwatch()
    this.inbox.close()
    this.exchange.close()
    await this.client.close()
  }

  /** Sends a plain command, with the time limit of all requests. */
  command(args: readonly string[]): Promise<unknown> {
    return this.exchange.commands.command(args)
  }

  private send<T>(name: string, text: string, read: (answer: replies.OperationReply) => T, confirmation?: ReplicaAck): Promise<T> {
    const proposed = this.voter === undefined ? text : `${this.voter.getProposedUs()} ${text}`
    return this.exchange.send(this.keys.stateKey(name), proposed, read, confirmation)
  }

  /** Finds out which of a name's keys has data of another type, because the server does not say it. */
  private async explainConflict(stateKey: string, failure: StoreFailure): Promise<StoreFailure> {
    for (const [key, needed] of getKeyTypes(stateKey)) {
      // If the user may not ask, keep the server's own error.
      const type = replies.replyToString(await this.exchange.commands.command(['TYPE', key], key).catch(() => 'none'))
      if (type === 'none' || type === needed) continue
      return new StoreFailure('conflict', `${key} holds a ${type} that is not ours; a lock needs a ${needed} there`, failure)
    }
    return failure
  }

  private async inspect(name: string, filter: StoreFilter): Promise<StoreSnapshot> {
    try {
      return await this.send(name, filter.holdersOnly === true ? 'Q h' : 'Q', (answer) => replies.parseInspectReply(name, answer))
    } catch (error) {
      // If there is other data in the place of one name, go on with the other names.
      if (filter.name === undefined && isConflict(error)) return replies.EMPTY_SNAPSHOT
      throw error
    }
  }

  /** Finds all names by SCAN, and passes them to `look` in groups, so that not all have to be in memory. */
  private async eachNames(namePrefix: string, look: (names: readonly string[]) => Promise<void>): Promise<void> {
    const nodes = await this.exchange.commands.getNodeSenders()
    await Promise.all(nodes.map((send) => this.scan(send, namePrefix, look)))
  }

  private async scan(send: NodeCommand, namePrefix: string, look: (names: readonly string[]) => Promise<void>): Promise<void> {
    const pattern = this.keys.scanPattern(namePrefix)
    const names = new Set<string>()
    let cursor = '0'
    for (let round = 0; round < SCAN_ROUNDS; round++) {
      const { cursor: next, keys } = replies.parseScanReply(await send(['SCAN', cursor, 'MATCH', pattern, 'COUNT', String(SCAN_KEYS)]))
      for (const key of keys) {
        const name = this.keys.parseStateKey(key)
        if (name?.startsWith(namePrefix)) names.add(name)
      }
      cursor = next
      if (cursor !== '0' && names.size < NAMES_TOGETHER) continue
      const found = [...names]
      names.clear()
      for (let from = 0; from < found.length; from += NAMES_TOGETHER) await look(found.slice(from, from + NAMES_TOGETHER))
      if (cursor === '0') return
    }
    const seen = (SCAN_KEYS * SCAN_ROUNDS).toLocaleString('en')
    throw new StoreFailure('refused', `there are more than ${seen} keys, too many to look for locks among them: ask for one name`)
  }

  /** Warns if the server may delete locks when its memory is short. Checks only once. INFO also works if CONFIG is forbidden. */
  private async inspectServer(): Promise<void> {
    if (this.inspected) return
    this.inspected = true
    try {
      for (const send of await this.exchange.commands.getNodeSenders()) {
        const memory = replies.replyToString(await send(['INFO', 'memory']))
        const policy = /^maxmemory_policy:(\S+)/m.exec(memory)?.[1] ?? 'noeviction'
        const limited = !/^maxmemory:0\s*$/m.test(memory)
        if (!limited || policy === 'noeviction') continue
        this.warn('EVICTION', `maxmemory-policy ${policy} may evict locks when memory is short; an evicted lock is lost. Use noeviction`)
      }
    } catch {
      // The user may not ask, or there was no answer. Then there is no warning.
    }
  }

  private warn(code: string, message: string): void {
    if (this.warnings.get(code) === message) return
    this.warnings.set(code, message)
    for (const listener of this.inbox.listeners) listener.warning(code, message)
  }
}

/** Reads the reply to a claim with `minReplicas`. @throws StoreFailure too few replicas have the grant */
function confirmedClaim(confirmation: ReplicaAck): (answer: replies.OperationReply) => ClaimReply {
  return (answer) => {
    const reply = replies.parseClaimReply(answer)
    if (reply.status === 'granted') checkReplicaAck(confirmation, answer.ackedReplicas, 'grant')
    return reply
  }
}

/**
 * Turns the failure into a refusal if the server has no memory for an outcome. Then the lock is released at once without the outcome, and
 * not only when there is memory again.
 */
function withoutRoom(error: StoreFailure): StoreFailure {
  const { replyCode, message } = error
  return replyCode === 'OOM' ? new StoreFailure('refused', message, error, replyCode) : error
}

function isConflict(error: unknown): error is StoreFailure {
  return error instanceof StoreFailure && error.kind === 'conflict'
}
