/** An in-memory store with fault injection. */

import {
  type ClaimReply,
  type ClaimRequest,
  type Clock,
  type HolderUpdate,
  MemoryStore,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type ReplaceReply,
  type ReplaceRequest,
  type SessionListener,
  StoreFailure,
  type StoreFilter,
  type Timer,
} from '../memory.js'
import { clearTimeout, setTimeout } from '../util/time/native-timers.js'
import { flushMicrotasks } from './fake-clock.js'

/** How long a release is retried, as with a real store. */
const RELEASE_TIMEOUT_MS = 5_000
/** How long a release waits, in real time, if the store's clock does not advance. */
const STOPPED_CLOCK_TIMEOUT_MS = 1_000

/**
 * A {@link MemoryStore} that simulates lost locks and outages. The code under test gets the same errors, events and lock states as with a
 * real store. It takes the options of `MemoryStore`. Each locksmith on the store acts like a separate process.
 *
 * @example
 * const store = new TestStore()
 * const lock = await createLocksmith({ store }).acquire('job') // or halocksmith({ store }) for the v2 API
 * await store.loseLock('job') // aborts lock.signal
 */
export class TestStore extends MemoryStore {
  private readonly sessions = new Set<SessionListener>()
  private readonly pendingReleases = new Set<() => void>()
  private isConnected = true
  /** @internal */
  protected override readonly builtinMethods: Record<'renew' | 'replacePermits', unknown> = BUILTIN_METHODS

  /**
   * Takes a lock from its holders and grants it to the next waiter, as after data loss or `forceRelease()`. Resolves once the holders'
   * signals have aborted. If the store is disconnected, they abort only after `reconnect()`.
   *
   * @throws {Error} if the lock is not held
   */
  async loseLock(name: string): Promise<void> {
    const [{ held: holders }, count] = await Promise.all([super.query({ name }), super.forceRelease(name)])
    if (count === 0) {
      const { held } = await super.query({})
      const names = held.map((holder) => JSON.stringify(holder.name)).join(', ')
      throw new Error(`Lock ${JSON.stringify(name)} is not held. Held locks: ${names || 'none'}`)
    }
    // A store notifies only the session that acquired a lock. One that has restored it would find out at its next check.
    for (const session of this.isConnected ? this.sessions : []) for (const { id } of holders) session.changed(id)
    await flushMicrotasks()
  }

  /** Simulates an outage: lock requests wait or fail, and held locks cannot be renewed, so their leases expire. Idempotent. */
  async disconnect(): Promise<void> {
    if (!this.isConnected) return
    this.isConnected = false
    this.notifyLeaseWatchers()
    for (const session of this.sessions) session.disconnected(disconnectedFailure())
    await flushMicrotasks()
  }

  /** Ends the outage, with all data intact. Resolves once holders and waiters have resent their requests. Idempotent. */
  async reconnect(): Promise<void> {
    if (this.isConnected) return
    this.isConnected = true
    // Run pending releases first, so that resent requests find those locks free.
    for (const release of [...this.pendingReleases]) release()
    for (const session of this.sessions) session.restored()
    await flushMicrotasks()
  }

  override async listen(name: string, session: SessionListener): Promise<() => Promise<void>> {
    // Subscribing works during an outage, so that the session learns of the reconnection. Notifications in between are lost.
    const unsubscribe = await super.listen(name, {
      granted: (id, grant) => this.isConnected && session.granted(id, grant),
      changed: (id) => this.isConnected && session.changed(id),
      othersWait: (id) => this.isConnected && session.othersWait(id),
      leaseEnds: (id, atMs) => this.isConnected && session.leaseEnds?.(id, atMs),
      restored: () => session.restored(),
      disconnected: (error, elsewhere) => session.disconnected(error, elsewhere),
      warning: (code, message) => session.warning(code, message),
      isLocal: () => this.isConnected && session.isLocal?.() === true,
    })
    this.sessions.add(session)
    return async () => {
      this.sessions.delete(session)
      await unsubscribe()
    }
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    this.assertConnected()
    return super.acquire(request)
  }

  override async renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    this.assertConnected()
    return super.renew(name, id, ttlMs, holder, minReplicas)
  }

  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return this.isConnected ? super.release(name, id, options) : this.releaseOnReconnect(name, id, options)
  }

  override async query(filter: StoreFilter): ReturnType<MemoryStore['query']> {
    this.assertConnected()
    return super.query(filter)
  }

  override async forceRelease(name: string, id?: string): Promise<number> {
    this.assertConnected()
    return super.forceRelease(name, id)
  }

  override async downgrade(name: string, id: string, fencingToken: number): ReturnType<MemoryStore['downgrade']> {
    this.assertConnected()
    return super.downgrade(name, id, fencingToken)
  }

  override async replacePermits(request: ReplaceRequest): Promise<ReplaceReply> {
    this.assertConnected()
    return super.replacePermits(request)
  }

  /** @internal */
  override async poolPermits(...args: Parameters<MemoryStore['poolPermits']>): Promise<void> {
    this.assertConnected()
    return super.poolPermits(...args)
  }

  override async forget(name: string, text?: string): Promise<boolean> {
    this.assertConnected()
    return super.forget(name, text)
  }

  override async getResultTtlMs(name: string): Promise<number> {
    this.assertConnected()
    return super.getResultTtlMs(name)
  }

  /**
   * Handles a release during an outage. With a real store it would fail and be retried after a delay, which never elapses on a stopped
   * clock. So it waits for the reconnection, and fails when the last retry would: at lease expiry or after {@link RELEASE_TIMEOUT_MS}.
   */
  private async releaseOnReconnect(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held } = await super.query({ name })
    const lease = held.find((holder) => holder.id === id)
    return new Promise((resolve, reject) => {
      const finish = (settle: () => void): void => {
        this.pendingReleases.delete(release)
        for (const timer of timers) timer.cancel()
        settle()
      }
      const release = () => finish(() => resolve(super.release(name, id, options)))
      const timers = [onClockStopped(this.clock, () => finish(() => reject(stoppedClockFailure())))]
      if (lease !== undefined) {
        // The holder applies a safety margin of 1%.
        const timeoutMs = Math.min(RELEASE_TIMEOUT_MS, lease.expiresInMs * 0.99)
        timers.push(this.clock.after(timeoutMs, () => finish(() => reject(disconnectedFailure()))))
      }
      // The store may have reconnected during the query.
      if (this.isConnected) release()
      else this.pendingReleases.add(release)
    })
  }

  private assertConnected(): void {
    if (!this.isConnected) throw disconnectedFailure()
  }
}

const BUILTIN_METHODS = { renew: TestStore.prototype.renew, replacePermits: TestStore.prototype.replacePermits }

function disconnectedFailure(): StoreFailure {
  return new StoreFailure('unreachable', 'the test disconnected the store')
}

function stoppedClockFailure(): StoreFailure {
  return new StoreFailure(
    'refused',
    'the test disconnected the store, and its clock is not advancing. Call reconnect() or advance the clock',
  )
}

/** Calls `callback` once the clock has not advanced for {@link STOPPED_CLOCK_TIMEOUT_MS}. */
function onClockStopped(clock: Clock, callback: () => void): Timer {
  let lastMs = clock.now()
  const check = () => {
    if (clock.now() === lastMs) return callback()
    lastMs = clock.now()
    timer = scheduleCheck()
  }
  const scheduleCheck = () => setTimeout(check, STOPPED_CLOCK_TIMEOUT_MS).unref()
  let timer = scheduleCheck()
  return { cancel: () => clearTimeout(timer) }
}
