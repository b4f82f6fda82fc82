/**
 * The interface of all stores. Each kind has a folder beside this file; the published conformance suite (`halocksmith/testing`) tests what is
 * said here.
 *
 * All times are milliseconds of a monotonic clock of this process ({@link LockStore.clock}), never a server's time. A lease counts from *before*
 * the request for it was sent, so `validUntilMs` is never later than its true end.
 */

import type { Clock } from '../util/time/clock.js'

/** What a claim asks for. It may be sent again: the same `id` gets its own grant or place again, never a second one. */
export interface ClaimRequest {
  /** The lock's name. */
  readonly name: string
  /** `<session>.<number>`, without spaces. The session is the one that {@link LockStore.listen} was called with. */
  readonly id: string
  /** `exclusive`: nobody else may hold the name. `counted`: `permits` of `limit`. */
  readonly mode: 'exclusive' | 'counted'
  /** Permits wanted; 1 when exclusive. */
  readonly permits: number
  /** How many permits may be in use with this claim, whatever limits others named. 0: any number (readers). Ignored when exclusive. */
  readonly limit: number
  /** How long the lease is to last, in ms. */
  readonly ttlMs: number
  /** Higher goes first; equal ones go in the order of their arrival. */
  readonly priority: number
  /** The ticket in the last reply to this id: it keeps the claim's place even if the server has lost the queue. 0 the first time. */
  readonly ticket: number
  /** Whether to wait in the queue. False: one attempt, which leaves nothing behind. */
  readonly queue: boolean
  /** A text about the claimant for `query`, which the store keeps as it is. May be empty. */
  readonly info: string
  /**
   * On how many replicas a grant must be before the store answers. With fewer it rejects with `refused`, and the caller releases the claim.
   * A store without replicas rejects with {@link OptionFailure}. Absent or 0: replicas are not asked.
   */
  readonly minReplicas?: number | undefined
  /**
   * For how many ms the holder would go on renewing the lock; Infinity: as long as its process lives. A store that notices when a process ends
   * ({@link LockStore.detectsProcessExit}) keeps the lock for that time without renewals. Absent: only for `ttlMs`.
   */
  readonly keepForMs?: number | undefined
  /**
   * Reply with the outcome of an earlier holder, if there is one ({@link ReleaseOptions.outcome}), instead of granting the lock. Only for exclusive
   * claims, and only if the store has {@link LockStore.forget}. Absent: false.
   */
  readonly acceptCachedResult?: boolean | undefined
  /** @deprecated Use `acceptCachedResult`. */
  readonly orOutcome?: boolean | undefined
  /**
   * Take the name from its holders, who hear `changed`, and grant it to this claim before all waiters. Only for exclusive claims that do not queue.
   * A store that can't do it rejects with {@link OptionFailure}. Absent: false.
   */
  readonly steal?: boolean | undefined
}

/** The permits that a claim got. */
export interface Grant {
  /** Larger than at every earlier grant of the same name. */
  readonly fencingToken: number
  /** The lease lasts at least until then. */
  readonly validUntilMs: number
  /** A hint whether others wait for the name. Undefined: not known. */
  readonly othersWait?: boolean | undefined
  /**
   * Whether this process may hand the lock off to its own claims without asking the store. Their tokens are larger ones that nobody else gets:
   * {@link SPARE_TOKENS} with a counted grant; with an exclusive one, one for each microsecond since the grant, by a clock that may be 1 % fast.
   * The release tells the store the last token in use, so that the next grant gets a larger one. Absent: false.
   */
  readonly allowsHandoff?: boolean | undefined
  /** @deprecated Use `allowsHandoff`. */
  readonly canHandOn?: boolean | undefined
  /** An exclusive grant, too, has only {@link SPARE_TOKENS}: several servers have no common clock to count by. Absent: false. */
  readonly spareTokensOnly?: boolean | undefined
}

/** How many tokens after that of a counted grant are reserved for its process. */
export const SPARE_TOKENS = 15

/** The reply to a claim. */
export type ClaimReply = ClaimDecision & {
  /** An earlier request of this claim was not answered, and may still reach the server. Absent: false. */
  readonly isRepeated?: boolean | undefined
}

/** What the store decided about a claim. */
export type ClaimDecision =
  | ({ readonly status: 'granted' } & Grant)
  /**
   * It is in the queue. `nextEndMs`: when the first lease of the present holders ends; ask again then. `waiters`: how many are in the
   * queue, with this one. `newTicket`: the ticket that a new claim would get now. Undefined: not known.
   */
  | {
      readonly status: 'waiting'
      readonly ticket: number
      readonly nextEndMs: number
      readonly waiters?: number | undefined
      readonly newTicket?: number | undefined
      /** How many times the usual interval may pass until the claim asks again, because others are ahead of it. Absent: 1. */
      readonly pollMultiplier?: number | undefined
      /** @deprecated Use `pollMultiplier`. */
      readonly patience?: number | undefined
    }
  /** There are too few permits, and `queue` was false. */
  | { readonly status: 'busy' }
  /**
   * The name is in use with `limit`, which the claim's own can't be combined with: one of them is 0. A store may refuse any other limit so.
   * Nothing was changed.
   */
  | { readonly status: 'conflict'; readonly limit: number }
  /** The id was withdrawn, and will never be granted. */
  | { readonly status: 'withdrawn' }
  /** For a claim with `orOutcome`: the outcome of an earlier holder. The id neither holds nor waits. */
  | { readonly status: 'known'; readonly outcome: string }

/** The reply to a renewal, which never creates a lost lock again. */
export type RenewReply =
  /** `tokenRefused`: the successor's token was not stored, because somebody else may have it too. */
  { readonly status: 'held'; readonly validUntilMs: number; readonly tokenRefused?: boolean } | { readonly status: 'lost' }

/** The reply to a downgrade. `conflict`: others wait for permits of `limit`. Nothing was changed. */
export type DowngradeReply = { readonly status: 'held' | 'lost' } | { readonly status: 'conflict'; readonly limit: number }

/** The reply to a release. `absent`: the id held nothing. */
export type ReleaseReply = { readonly status: 'released' | 'absent' }

/** What a release does besides. */
export interface ReleaseOptions {
  /** Keep the name taken for this many ms from now, though the id no longer holds it. Default 0: free it at once. */
  readonly keepMs?: number
  /**
   * Also take the id out of the queue, and refuse its request if it arrives later: for a claim that was given up before its reply came. Use the store
   * through which the claim was made. On several servers another store would go on asking for it.
   */
  readonly withdraw?: boolean
  /** The last token in use, if the lock was handed off inside the process: see {@link Grant.allowsHandoff}. */
  readonly fencingToken?: number
  /** If the id still holds the lock: the reply to claims with `orOutcome`, in place of the lock. */
  readonly outcome?: CachedResult | undefined
}

/** What a holder's function returned or threw, for claims that wanted to run the same. */
export interface CachedResult {
  /** Any text. */
  readonly text: string
  /** For how many ms from now new claims get it. 0: only those that already wait. */
  readonly keepMs: number
}

/** The present holder, if the lock was handed off inside the process to which it was granted. */
export interface HolderUpdate {
  /** The holder's own token. */
  readonly fencingToken: number
  /** As in {@link ClaimRequest.info}. */
  readonly info: string
}

/** With which process a lock ends, in a store that notices when a process ends. */
export interface OwnerBinding {
  /** The session that holds it. Undefined: it was passed on, and its lease decides until somebody takes it over. */
  readonly session: string | undefined
  /** As in {@link ClaimRequest.keepForMs}. */
  readonly keepForMs?: number | undefined
}

/** What a store tells a session without being asked. */
export interface SessionListener {
  /** A waiting claim was granted. Its lease is only a claim window until it is renewed. */
  granted(id: string, grant: Grant): void
  /** Ask again for this claim: its lock may have been taken by force, or its grant arrived too late to be used. */
  changed(id: string): void
  /** The claim, which was alone in the queue, is not any more: another session waits too. Only a hint. */
  othersWait(id: string): void
  /**
   * The server is back, or messages may have been missed: ask again for every claim, and renew every uncertain lock.
   *
   * @param isFirst messages are heard only now, although `listen` has resolved before. So look at every lock, which may have been taken away
   */
  restored(isFirst?: boolean): void
  /** The server can't be reached. `elsewhere`: another server may answer in its place, and not know what this one granted. */
  disconnected(error: Error, elsewhere?: boolean): void
  /** Something that an operator should know. `code` is stable; each is reported once for each store. */
  warning(code: string, message: string): void
}

/** A claim in a {@link StoreSnapshot}. */
export interface ClaimRecord {
  /** The lock's name. */
  readonly name: string
  /** The claim's id, as in {@link ClaimRequest.id}. */
  readonly id: string
  /** As in {@link ClaimRequest.mode}. */
  readonly mode: 'exclusive' | 'counted'
  /** How many permits it holds or waits for. */
  readonly permits: number
  /** As in {@link ClaimRequest.limit}. If holders named different limits, it may be that of another holder. */
  readonly limit: number
  /** As in {@link ClaimRequest.info}. */
  readonly info: string
  /** For how long it has held or waited, by the server's clock. */
  readonly ageMs: number
}

/** A claim that holds permits. */
export interface HolderRecord extends ClaimRecord {
  /** Its fencing token. */
  readonly fencingToken: number
  /** How long its lease will still last. */
  readonly expiresInMs: number
}

/** A claim that waits in the queue. */
export interface WaiterRecord extends ClaimRecord {
  /** Higher goes first. */
  readonly priority: number
  /** 1 is next. */
  readonly position: number
}

/** Which names a query is about. Default: all. */
export interface StoreFilter {
  /** Only this name. */
  readonly name?: string
  /** Only names that begin with this text. */
  readonly prefix?: string
  /** Waiters are not needed; a store may still return them. */
  readonly holdersOnly?: boolean
}

/** All holders and waiters. */
export interface StoreSnapshot {
  /** The holders. */
  held: HolderRecord[]
  /** The waiters, in the order of the queue. */
  pending: WaiterRecord[]
}

/** The row of a table that is written only when a name changes hands. Its `part` is 1, and `number` is the token of the first holder since. */
export interface GuardRow {
  /** The table with its schema, quoted for SQL. */
  readonly table: string
  /** The value in the table's column `name`. */
  readonly key: string
}

/** A store. Its methods settle within a limited time, whatever the network does, and reject only with a {@link StoreFailure}. */
export interface LockStore {
  /** The clock of all its times, which locksmiths on this store use too. Absent: `performance.now()`. */
  readonly clock?: Clock | undefined
  /** How many ms a waiter that was granted the lock has to renew it. A waiter asks at least twice in that time. */
  readonly claimWindowMs: number
  /** After how many ms a waiter should ask again although it has heard nothing. */
  readonly checkEveryMs: number
  /** Whether the store has ever responded to a request. Every store must have this property, or the deprecated `hasAnswered`. */
  readonly hasResponded?: boolean | undefined
  // biome-ignore-start lint/suspicious/noExplicitAny: it must be optional, but existing code reads it as a boolean
  /** @deprecated Use `hasResponded`. */
  readonly hasAnswered?: any
  // biome-ignore-end lint/suspicious/noExplicitAny: see above
  /** Why it can't be reached now, for messages. Undefined: it can, or that is not known. */
  readonly lastError?: StoreFailure | undefined
  /** @deprecated Use `lastError`. */
  readonly problem?: StoreFailure | undefined
  /**
   * Whether the store notices when a process ends, and then frees what that held and waited for. It gets {@link ClaimRequest.keepForMs},
   * and `renew` a {@link OwnerBinding}. Absent: false.
   */
  readonly detectsProcessExit?: boolean | undefined
  /** @deprecated Use `detectsProcessExit`. */
  readonly knowsDeath?: boolean | undefined
  /**
   * The row that says who holds the name, for a store in a database. While a transaction has locked it, nobody else is granted the name.
   * Absent: there is none.
   */
  readonly guardRow?: ((name: string) => GuardRow) | undefined
  /**
   * Whether claims without a place in the queue may be made before {@link listen} has resolved, so that a free lock need not wait for a
   * subscription. Absent: false.
   */
  readonly canAcquireBeforeSubscribe?: boolean | undefined
  /** @deprecated Use `canAcquireBeforeSubscribe`. */
  readonly listensLater?: boolean | undefined
  /**
   * Loads code that is needed to connect; never rejects. The time of a wait counts from the end of loading. Undefined: there is nothing to
   * load, or no longer.
   */
  load?(): Promise<void> | undefined
  /**
   * Begins to deliver messages to a session. Resolves when they arrive, or when it is known that the server can't send any, so that waiters
   * have to ask regularly. The function that it resolves to ends it.
   */
  listen(session: string, listener: SessionListener): Promise<() => Promise<void>>
  /** Grants a claim, puts it into the queue, or says why neither. The request may be repeated: see {@link ClaimRequest}. */
  acquire(request: ClaimRequest): Promise<ClaimReply>
  /**
   * Makes the lease last at least until `ttlMs` from now.
   *
   * @param holder whom `query` shows from now on
   * @param minReplicas as in {@link ClaimRequest}; with fewer the store rejects with `unreachable`, because asking again may help
   * @param life only for a store with {@link detectsProcessExit}
   */
  renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number, life?: OwnerBinding): Promise<RenewReply>
  /** Frees the permits and grants them to the next waiters. The call may be repeated. */
  release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply>
  /** Who holds and who waits now. */
  query(filter: StoreFilter): Promise<StoreSnapshot>
  /**
   * Takes the name from its holders, who hear `changed`. Resolves to how many there were.
   *
   * @param id take it from this holder alone. Never passed to a store whose method has one parameter: see {@link supportsReleaseByHolder}
   */
  forceRelease(name: string, id?: string): Promise<number>
  /**
   * Makes an exclusive holder a reader. The name is never free in between, and waiting readers can enter. The call may be repeated. If the
   * store can't do it, it lacks this method or rejects with {@link OptionFailure}.
   *
   * @param fencingToken the last token in use under the grant
   */
  downgrade?(name: string, id: string, fencingToken: number): Promise<DowngradeReply>
  /**
   * Forgets the outcome of a name for new claims; those that already wait still get it. Resolves to whether there was one. A store with this method
   * supports outcomes. If it can't with these servers, it rejects claims with `orOutcome` with {@link OptionFailure}.
   *
   * @param text forget it only if it has this text. Never passed to a store whose method has one parameter: see {@link supportsConditionalForget}
   */
  forget?(name: string, text?: string): Promise<boolean>
  /** Closes the connections that the store has opened itself. Every other method rejects from then on. */
  close(): Promise<void>
}

/** Whether `forceRelease` has a second parameter. Without one, it would take the name from all holders. */
export function supportsReleaseByHolder({ forceRelease }: LockStore): boolean {
  return forceRelease.length >= 2
}

/** Whether `forget` has a second parameter. Without one, it would forget any outcome. */
export function supportsConditionalForget({ forget }: LockStore): boolean {
  return forget !== undefined && forget.length >= 2
}

/**
 * Why a store failed.
 *
 * - `unreachable`: there was no answer, or the next one may be different, so that asking again may help. The request may have been carried out.
 * - `refused`: the server will go on refusing, for instance because of rights, a password, its memory or a closed client.
 * - `conflict`: the key of the lock has data of another program.
 */
export type StoreFailureKind = 'unreachable' | 'refused' | 'conflict'

/** The error of a store. `kind` says whether asking again may help. */
export class StoreFailure extends Error {
  override readonly name = 'StoreFailure'
  constructor(
    readonly kind: StoreFailureKind,
    message: string,
    cause?: unknown,
    /** The server's error code: the first word of Redis' reply, or PostgreSQL's SQLSTATE. Empty: there was none. */
    readonly replyCode = '',
  ) {
    super(message, { cause })
  }
}

/** The error of a closed store. */
export function closedFailure(): StoreFailure {
  return new StoreFailure('refused', 'the store was closed')
}

/** An option asks for something that these servers can't do. The caller of `acquire` gets a `LockOptionError`. */
export class OptionFailure extends StoreFailure {
  constructor(
    readonly option: string,
    readonly value: unknown,
    readonly reason: string,
  ) {
    super('refused', `${option} ${reason}`)
  }
}
