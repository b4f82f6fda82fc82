/**
 * The interface that every store implements. The built-in stores are in the subdirectories, and the conformance suite in
 * `halocksmith/testing` checks the contract described here.
 *
 * All times are milliseconds on a monotonic clock of this process ({@link LockStore.clock}), never server times. A lease is counted from
 * *before* its request was sent, so `validUntilMs` is never later than the actual expiry.
 */

import type { Clock } from '../util/time/clock.js'
import type { LossMonitor } from './loss-monitor.js'
import type { PoolRequest } from './pools.js'

/** A lock request. It is idempotent: resending an `id` returns its existing grant or queue position, and never creates a second one. */
export interface ClaimRequest {
  /** The name of the lock. */
  readonly name: string
  /** The request id: `<session>.<number>`, without spaces. The session is the one passed to {@link LockStore.listen}. */
  readonly id: string
  /** `exclusive` excludes all other holders. `counted` requests `permits` out of `limit`. */
  readonly mode: 'exclusive' | 'counted'
  /** The number of permits requested. 1 for an exclusive request. */
  readonly permits: number
  /** The maximum permits in use once this request is granted, regardless of others' limits. 0: no limit (readers). Ignored if exclusive. */
  readonly limit: number
  /** The lease duration in milliseconds. */
  readonly ttlMs: number
  /** Higher priorities are granted first. Equal priorities are granted in order of arrival. */
  readonly priority: number
  /** The ticket from the last reply for this id, or 0 at first. It restores the queue position even if the store has lost the queue. */
  readonly ticket: number
  /** Whether to wait in the queue. If false, the request is a single attempt that leaves no state behind. */
  readonly queue: boolean
  /** An opaque, possibly empty string that describes the requester. `query()` returns it unchanged. */
  readonly info: string
  /**
   * How many replicas must acknowledge a grant before the store replies. With fewer, the store rejects with `refused` and the caller releases
   * the request. A store without replicas rejects with {@link OptionFailure}. Absent or 0: do not wait for replicas.
   */
  readonly minReplicas?: number | undefined
  /**
   * How many milliseconds the holder would keep renewing the lock, or Infinity for the lifetime of its process. A store with
   * {@link LockStore.detectsProcessExit} keeps the lock that long without renewals. Absent: only for `ttlMs`.
   */
  readonly keepForMs?: number | undefined
  /**
   * The caller keeps another lock until this request is answered, as for the second of two names. A store that queues its requests should
   * send this one with those of holders. Absent: false.
   */
  readonly isOfHolder?: boolean | undefined
  /**
   * Whether to reply with the cached result of an earlier holder ({@link ReleaseOptions.outcome}), if there is one, instead of granting the
   * lock. Only for exclusive requests, and only if the store has {@link LockStore.forget}.
   * @default false
   */
  readonly acceptCachedResult?: boolean | undefined
  /**
   * Whether to take the lock from its holders, which receive `changed`, and grant it ahead of all waiters. Only for exclusive requests that
   * do not queue. A store that does not support this rejects with {@link OptionFailure}.
   * @default false
   */
  readonly steal?: boolean | undefined
}

/** A granted lock request. */
export interface Grant {
  /** The fencing token. It is greater than that of every earlier grant of the same lock. */
  readonly fencingToken: number
  /** The lease is valid at least until this time. */
  readonly validUntilMs: number
  /** A hint whether other requests are waiting for the lock. Undefined if unknown. */
  readonly othersWait?: boolean | undefined
  /**
   * Whether this process may hand the lock off to its own waiters without a request to the store. Those waiters get greater, reserved tokens:
   * {@link SPARE_TOKENS} for a counted grant. An exclusive grant reserves one per microsecond since the grant, on a clock that may run 1%
   * fast, and at most 1,000. The release reports the last token used, so that the next grant gets a greater one. A store that removes an
   * exclusive holder in any other way should skip 1,000 tokens, because that process may still be using them.
   * @default false
   */
  readonly allowsHandoff?: boolean | undefined
  /** If true, an exclusive grant also reserves only {@link SPARE_TOKENS} tokens, because independent servers have no common clock. */
  readonly spareTokensOnly?: boolean | undefined
}

/** The number of fencing tokens after that of a counted grant that are reserved for the holder's process. */
export const SPARE_TOKENS = 15

/** The same for an exclusive grant. Tokens count microseconds, so a grant that is more than 1 ms later has a greater token than all of them. */
export const HANDOFF_TOKENS = 1_000

/** The reply to a lock request. */
export type ClaimReply = ClaimDecision & {
  /** True if an earlier attempt of this request got no reply and may still reach the store. */
  readonly isRepeated?: boolean | undefined
}

/** The store's decision on a lock request. */
export type ClaimDecision =
  | ({ readonly status: 'granted' } & Grant)
  /**
   * The request is queued. `nextEndMs` is when the first lease of the current holders expires: poll again then. `waiters` is the length of
   * the queue, including this request. `newTicket` is the store's time when this request was made, as a ticket. If that time is uncertain,
   * it is an estimate of the latest. `waiters` and `newTicket` are undefined if unknown.
   */
  | {
      readonly status: 'waiting'
      readonly ticket: number
      readonly nextEndMs: number
      readonly waiters?: number | undefined
      readonly newTicket?: number | undefined
      /** A factor for the poll interval of a request that has others ahead of it. Absent: 1. */
      readonly pollMultiplier?: number | undefined
    }
  /** Not enough permits are free, and `queue` was false. */
  | { readonly status: 'busy' }
  /**
   * The lock is in use with `limit`, which is incompatible with the request's limit because exactly one of them is 0. A store may also
   * reject any other differing limit this way. Nothing was changed.
   */
  | { readonly status: 'conflict'; readonly limit: number }
  /** The id was canceled ({@link ReleaseOptions.withdraw}) and will never be granted. */
  | { readonly status: 'withdrawn' }
  /** The cached result of an earlier holder, for a request with `acceptCachedResult`. The id neither holds the lock nor waits. */
  | { readonly status: 'known'; readonly outcome: string }

/** The reply to a renewal. A renewal never recreates a lost lock. */
export type RenewReply =
  | {
      readonly status: 'held'
      readonly validUntilMs: number
      /** Until when the lease lasts, if an earlier renewal has made it longer than `validUntilMs`. A handle of an owner's lock follows it. */
      readonly storedUntilMs?: number
      /** The largest token that the store has for this grant. Needed only if a late request can obtain a second grant for the same id. */
      readonly fencingToken?: number
      /** The token of the {@link HolderUpdate} was not stored, because another holder may have the same token. */
      readonly tokenRefused?: boolean
    }
  | { readonly status: 'lost' }

/** The reply to a downgrade. `conflict` means that other requests wait for permits of a semaphore with `limit`, and nothing was changed. */
export type DowngradeReply = { readonly status: 'held' | 'lost' } | { readonly status: 'conflict'; readonly limit: number }

/** A request of {@link LockStore.replacePermits}. */
export interface ReplaceRequest extends Pick<ClaimRequest, 'name' | 'id' | 'limit' | 'info' | 'minReplicas'> {
  /** The permits of the new holder, which may exceed `limit`. With 0, there is no new holder. */
  readonly permits: number
  /** The ids of the holders to remove. */
  readonly replaces: readonly string[]
  /** The new holder expires with the last of those that it replaces, but no sooner than this many milliseconds from now. May be 0. */
  readonly ttlMs: number
}

/** The reply to a replacement. Only `held` has changed anything. */
export type ReplaceReply =
  | { readonly status: 'held' }
  /** These ids of `replaces` hold no permits. */
  | { readonly status: 'lost'; readonly ids: readonly string[] }
  /** The lock is held exclusively, or is in use as a read lock. */
  | { readonly status: 'conflict' }

/** The reply to a release. `absent` means that the id did not hold the lock. */
export type ReleaseReply = { readonly status: 'released' | 'absent' }

/** Options for {@link LockStore.release}. */
export interface ReleaseOptions {
  /** Keeps the lock unavailable for this many milliseconds from now, although the id no longer holds it. Absent or 0: free it at once. */
  readonly keepMs?: number
  /**
   * Also removes the id from the queue, and rejects its request if that arrives later. This cancels a request that was abandoned before its
   * reply. Call the store instance that sent the request: with several servers, that instance would otherwise keep resending it.
   */
  readonly withdraw?: boolean
  /** The last fencing token used. It can be absent unless the lock was handed off within the process. See {@link Grant.allowsHandoff}. */
  readonly fencingToken?: number
  /** A result to cache for requests with `acceptCachedResult`. Ignored unless the id still holds the lock. */
  readonly outcome?: CachedResult | undefined
}

/** Whether a release ends a held lock, and so goes before the requests of waiters. A withdrawal does if it has more than that flag. */
export function isHolderRelease({ withdraw, keepMs, fencingToken, outcome }: ReleaseOptions = {}): boolean {
  return !withdraw || (keepMs ?? fencingToken ?? outcome) !== undefined
}

/** The result or error of a `once()` callback, cached for other requests for the same lock. */
export interface CachedResult {
  /** The serialized result. It is opaque to the store. */
  readonly text: string
  /** For how many milliseconds from now new requests receive the result. With 0, only requests that are already waiting receive it. */
  readonly keepMs: number
}

/** The current holder of a lock that was handed off within the process that it was granted to. */
export interface HolderUpdate {
  /** The fencing token of the current holder. */
  readonly fencingToken: number
  /** Describes the current holder. See {@link ClaimRequest.info}. */
  readonly info: string
}

/** Binds a lock to a session: a store with {@link LockStore.detectsProcessExit} releases the lock when that session's process exits. */
export interface OwnerBinding {
  /** The owning session. Undefined for a lock that is being transferred: only its lease applies until another session takes it over. */
  readonly session: string | undefined
  /** How long to keep the lock without renewals. See {@link ClaimRequest.keepForMs}. */
  readonly keepForMs?: number | undefined
}

/** Receives the notifications that a store pushes to a session. */
export interface SessionListener {
  /**
   * A waiting request was granted. Until it is renewed or requested again, its lease may last only for {@link LockStore.claimWindowMs},
   * because the waiter may be dead. To save a request, a store may push the full lease to a waiter that is connected and has sent a request
   * within the last twentieth of that window.
   */
  granted(id: string, grant: Grant): void
  /** The state of this request must be checked: its lock may have been force-released, or its grant arrived too late to be used. */
  changed(id: string): void
  /** A hint that this request is no longer alone in the queue: another session is waiting too. */
  othersWait(id: string): void
  /** A hint that a lease ahead of this waiting request ends at `atMs`, which may be earlier than the `nextEndMs` of its last reply. */
  leaseEnds?(id: string, atMs: number): void
  /**
   * The store is reachable again, or notifications may have been missed. The session verifies its locks and resends its requests.
   *
   * @param isFirst notifications start only now, although `listen()` resolved earlier
   */
  restored(isFirst?: boolean): void
  /** The store is unreachable. If `elsewhere` is true, another server may take over without knowing the grants of this one. */
  disconnected(error: Error, elsewhere?: boolean): void
  /** A warning for the operator. `code` is stable, and each code is reported once per store. */
  warning(code: string, message: string): void
  /** Whether the session neither holds nor awaits a lock, so that the store need not reconnect before its next request. Absent: false. */
  isIdle?(): boolean
  /** Whether the session runs in this thread and is ready for a grant, which the store may then push with its full lease. Absent: false. */
  isLocal?(): boolean
}

/** A lock request in a {@link StoreSnapshot}. */
export interface ClaimRecord {
  /** The name of the lock. */
  readonly name: string
  /** The request id. See {@link ClaimRequest.id}. */
  readonly id: string
  /** The lock mode. See {@link ClaimRequest.mode}. */
  readonly mode: 'exclusive' | 'counted'
  /** The number of permits that the request holds or waits for. */
  readonly permits: number
  /** The permit limit ({@link ClaimRequest.limit}). If the holders use different limits, it may be that of another holder. */
  readonly limit: number
  /** Describes the requester. See {@link ClaimRequest.info}. */
  readonly info: string
  /** For how many milliseconds the request has held the lock or waited, on the store's clock. */
  readonly ageMs: number
}

/** A lock request that holds permits. */
export interface HolderRecord extends ClaimRecord {
  /** The holder's fencing token. */
  readonly fencingToken: number
  /** The remaining lease time in milliseconds. */
  readonly expiresInMs: number
}

/** A lock request that waits in the queue. */
export interface WaiterRecord extends ClaimRecord {
  /** Higher priorities are granted first. */
  readonly priority: number
  /** The position in the queue. The next waiter has position 1. */
  readonly position: number
}

/** Selects the locks that {@link LockStore.query} returns. An empty filter selects all locks. */
export interface StoreFilter {
  /** Selects only the lock with this name. */
  readonly name?: string
  /** Selects only locks whose names start with this string. */
  readonly prefix?: string
  /** If true, the caller does not need waiters. A store may still return them. */
  readonly holdersOnly?: boolean
  /** The caller relies only on the requests whose info contains this text. A store may still return the others. @internal */
  readonly infoIncludes?: string
}

/** The holders and waiters of the locks selected by a query. */
export interface StoreSnapshot {
  /** The holders. */
  held: HolderRecord[]
  /** The waiters, in queue order. */
  pending: WaiterRecord[]
  /** On several servers: the requests that may be holders, but that too few of the responding servers list. */
  uncertain?: HolderRecord[]
}

/** Identifies a table row that is written only when a lock changes hands. Its `part` is 1, and `number` is the first new holder's token. */
export interface GuardRow {
  /** The schema-qualified table name, quoted for SQL. */
  readonly table: string
  /** The value of the row's `name` column. */
  readonly key: string
  /** Whether a transaction has locked the row. Absent if the store cannot tell. */
  readonly isLocked?: () => Promise<boolean>
  /** On PostgreSQL: tells the store's database from its copies. `idSql` is an expression whose value identifies a database. @internal */
  readonly database?: { readonly idSql: string; hasId(id: string): Promise<boolean> }
  /** Present on MySQL and MongoDB, whose row has no `part` or `number`. */
  readonly record?: GuardRecord
}

/** A record that a transaction locks before it marks the lock. A marked lock changes hands only after the store has written that record. */
export interface GuardRecord {
  /** The kind of transaction that can lock the record. */
  readonly dialect: 'mysql' | 'mongodb'
  /** Creates the record. Resolves to whether the transaction has to write it, because other servers would not see a lock on it. */
  prepare(): Promise<boolean>
  /** Marks the lock, and resolves to false if `id` no longer holds it. */
  mark(id: string): Promise<boolean>
  /**
   * On MySQL: whether a transaction has locked the row that records commits. Resolves to undefined if the server has `SKIP LOCKED`, with
   * which a transaction finds that out itself.
   */
  probeCommitRow?(): Promise<boolean | undefined>
}

/** Stores locks. Every method settles in bounded time, even if the network fails, and rejects only with a {@link StoreFailure}. */
export interface LockStore {
  /** The clock for all times in this interface. Locksmiths on this store use it too. Absent: `performance.now()`. */
  readonly clock?: Clock | undefined
  /** How many milliseconds a waiter has to renew a lock that was pushed to it. A waiter polls at least once in that time. */
  readonly claimWindowMs: number
  /** The interval in milliseconds at which a waiter polls if it receives no notification. */
  readonly checkEveryMs: number
  /** The interval in milliseconds at which a restored lock, or that of an owner, is verified. Absent: `checkEveryMs`. */
  readonly verifyEveryMs?: number | undefined
  /** Whether the store has ever responded to a request. */
  readonly hasAnswered: boolean
  /**
   * When the server that has all locks last responded to any request. While it responds, a request that it has not served within `waitMs`
   * gets `LOCK_TIMEOUT` instead of `LOCK_UNAVAILABLE`. Undefined if unknown.
   */
  readonly lastReplyAtMs?: number | undefined
  /** When a reply last omitted large data, which the store then requests separately. Requests that are under way get time for that. */
  readonly lastPartialReplyAtMs?: number | undefined
  /** Why the store is currently unreachable, for error messages. Undefined if it is reachable or the cause is unknown. */
  readonly lastError?: StoreFailure | undefined
  /**
   * Whether the store detects that a process has exited, and then releases its locks and removes its waiters. Such a store receives
   * {@link ClaimRequest.keepForMs}, and an {@link OwnerBinding} in `renew()`. Absent: false.
   */
  readonly detectsProcessExit?: boolean | undefined
  /** How many holders and waiters the store can keep for one lock. Absent: there is no limit. */
  readonly maxClaims?: number | undefined
  /** Declares which optional arguments the store supports. An undeclared one is supported if its method has at least two parameters. */
  readonly capabilities?:
    | {
        /** Whether {@link forceRelease} supports its `id` argument. */
        readonly releaseByHolder?: boolean | undefined
        /** Whether {@link forget} supports its `text` argument. */
        readonly conditionalForget?: boolean | undefined
      }
    | undefined
  /** In a database store, returns the row that records the holder. While a transaction locks that row, no other request is granted. */
  readonly guardRow?: ((name: string) => GuardRow) | undefined
  /**
   * Whether requests that do not queue may be sent before {@link listen} has resolved, so that acquiring a free lock does not wait for the
   * subscription. Absent: false.
   */
  readonly canAcquireBeforeSubscribe?: boolean | undefined
  /** Whether each request has taken effect when its method returns, as in the memory of this process. Absent: false. */
  readonly isSynchronous?: boolean | undefined
  /** Whether {@link poolPermits} can be used. @internal */
  readonly hasPools?: boolean | undefined
  /** Whether independent servers each have a record of a holder. @internal */
  readonly isQuorum?: boolean | undefined
  /** The store calls these whenever a verification may get another reply, other than by expiry. Undefined if it cannot tell. @internal */
  readonly leaseWatchers?: Set<() => void> | undefined
  /** Whether requests of waiters are held back until there are fewer of holders, which include verifications. @internal */
  readonly isHoldingBackWaiters?: boolean | undefined
  /** Absent if the store cannot lose a grant, or cannot tell that it has. @internal */
  readonly lossMonitor?: LossMonitor | undefined
  /** A single attempt has had no response for half of its time limit. The store may repeat its requests on a new connection. */
  reconnectIfSilent?(): void
  /** Loads the code needed to connect, and never rejects. Wait timeouts start afterwards. Returns undefined if nothing is left to load. */
  load?(): Promise<void> | undefined
  /**
   * Subscribes a session to its notifications. Resolves to an unsubscribe function once notifications are being delivered, or once it is
   * known that the store cannot send any, in which case waiters poll.
   */
  listen(session: string, listener: SessionListener): Promise<() => Promise<void>>
  /** Grants or queues a lock request, or replies why it did neither. The call is idempotent: see {@link ClaimRequest}. */
  acquire(request: ClaimRequest): Promise<ClaimReply>
  /**
   * Extends a lease to at least `ttlMs` from now.
   *
   * @param holder the holder that `query()` returns from now on
   * @param minReplicas see {@link ClaimRequest.minReplicas}. With fewer, the store rejects with `unreachable`, because a retry may succeed
   * @param binding passed only to a store with {@link detectsProcessExit}
   */
  renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number, binding?: OwnerBinding): Promise<RenewReply>
  /** Releases the permits of a request and grants them to the next waiters. The call is idempotent. */
  release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply>
  /** Returns the current holders and waiters. */
  query(filter: StoreFilter): Promise<StoreSnapshot>
  /**
   * Takes a lock from its holders, which receive `changed`. Resolves to the number of holders removed.
   *
   * @param id removes only this holder. See {@link capabilities}. Never passed to a method that declares only one parameter
   * @param warn reports that only some servers have executed the request. Passed only to a method that declares it
   */
  forceRelease(name: string, id?: string, warn?: (message: string) => void): Promise<number>
  /**
   * Atomically converts an exclusive holder into a reader, and grants the lock to waiting readers. The call is idempotent. A store that does
   * not support downgrades omits this method or rejects with {@link OptionFailure}.
   *
   * @param fencingToken the last token used under the grant
   */
  downgrade?(name: string, id: string, fencingToken: number): Promise<DowngradeReply>
  /**
   * Atomically removes holders of a semaphore and adds one, regardless of the limit and the queue, then grants free permits to the waiters.
   * The new holder is not bound to a session. The call is idempotent: it replies `held` if the id already holds permits. A store that does
   * not support this omits the method or rejects with {@link OptionFailure}. A rate limiter then does not merge its permits, and corrects
   * a weight by acquiring first and releasing afterward.
   */
  replacePermits?(request: ReplaceRequest): Promise<ReplaceReply>
  /** Moves the permits of a holder to a pool that all processes share, and refunds some of them. The call is idempotent. @internal */
  poolPermits?(request: PoolRequest): Promise<void>
  /**
   * Invalidates the cached result of a lock for new requests; current waiters still receive it. Resolves to whether there was one. A store with
   * this method supports cached results. If its servers do not, it rejects requests with `acceptCachedResult` with {@link OptionFailure}.
   *
   * @param text invalidates the result only if it equals this string. See {@link capabilities}. Never passed to a method that declares only
   * one parameter
   */
  forget?(name: string, text?: string): Promise<boolean>
  /** Resolves to the number of milliseconds for which new requests still receive the cached result of a lock, or to 0 if there is none. */
  getResultTtlMs?(name: string): Promise<number>
  /** Closes the connections that the store opened. All other methods reject afterwards. */
  close(): Promise<void>
}

/** The {@link LockStore.capabilities} of the built-in stores. */
export const ALL_CAPABILITIES: LockStore['capabilities'] = Object.freeze({ releaseByHolder: true, conditionalForget: true })

/** A renewal with this TTL only verifies that the lock is still held, because a renewal never shortens a lease. */
export const VERIFY_TTL_MS = 1

/**
 * The category of a {@link StoreFailure}.
 *
 * - `unreachable`: there was no reply, or the error is transient, so a retry may succeed. The request may have been executed.
 * - `refused`: the error is permanent, such as missing permissions, a wrong password, a server that is out of memory, or a closed client.
 * - `conflict`: the key of the lock contains data of another application.
 */
export type StoreFailureKind = 'unreachable' | 'refused' | 'conflict'

/** The error that store methods reject with. `kind` tells whether a retry may succeed. */
export class StoreFailure extends Error {
  override readonly name = 'StoreFailure'
  constructor(
    readonly kind: StoreFailureKind,
    message: string,
    cause?: unknown,
    /** The server's error code: the first word of a Redis error reply, or a PostgreSQL SQLSTATE. Empty if there is none. */
    readonly replyCode = '',
  ) {
    super(message, { cause })
  }
}

/** Creates the error for an operation on a closed store. */
export function closedFailure(): StoreFailure {
  return new StoreFailure('refused', 'the store was closed')
}

/** The store works, but other processes kept it too busy to serve the request. The caller of `acquire()` receives a `LockTimeoutError`. */
export class ContentionFailure extends StoreFailure {
  constructor(message: string, cause?: unknown) {
    super('unreachable', message, cause)
  }
}

/** The store does not support the value of an option. The caller of `acquire()` receives a `LockOptionError`. */
export class OptionFailure extends StoreFailure {
  constructor(
    readonly option: string,
    readonly value: unknown,
    readonly reason: string,
  ) {
    super('refused', `${option} ${reason}`)
  }
}

export function rejectMinReplicas(minReplicas = 0): void {
  if (minReplicas > 0) throw new OptionFailure('minReplicas', minReplicas, 'must be 0: only a Redis primary can wait for its replicas')
}
