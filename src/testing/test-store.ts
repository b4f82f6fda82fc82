/** Locks in memory that fail like those on a server, when a test says so. */

import {
  type ClaimReply,
  type ClaimRequest,
  type Clock,
  type HolderUpdate,
  MemoryStore,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  StoreFailure,
  type StoreFilter,
  type Timer,
} from '../memory.js'
import { clearTimeout, setTimeout } from '../util/time/native-timers.js'
import { flushMicrotasks } from './fake-clock.js'

/** How long a release is tried, as on a server. */
const RELEASE_PATIENCE_MS = 5_000
/** How long a release waits, in real time, if the store's clock stands still. */
const STANDSTILL_MS = 1_000

/**
 * A {@link MemoryStore} that loses locks and connections when a test says so. The program under test gets the same errors, events and
 * states as with a server.
 *
 * ```js const store = new TestStore({ clock: new FakeClock() }) // the options are those of MemoryStore; without a clock, time is real
 * const locksmith = createLocksmith({ store }) // or halocksmith({ store }), for the callbacks of halocksmith 2 const another =
 * createLocksmith({ store }) // acts like another process
 * ```
 */
export class TestStore extends MemoryStore {
  private readonly sessions = new Set<SessionListener>()
  private readonly releasing = new Set<() => void>()
  private connected = true

  /**
   * Takes a lock from its holders, as if the server had lost its data or somebody had called `forceRelease`. The next waiter gets it.
   * Resolves when the holders' signals have fired. If the store is disconnected, that happens after `reconnect()`.
   *
   * @throws Error nobody holds the lock
   */
  async loseLock(name: string): Promise<void> {
    if ((await super.forceRelease(name)) === 0) {
      const { held } = await super.query({})
      const names = held.map((holder) => JSON.stringify(holder.name)).join(', ')
      throw new Error(`nobody holds the lock ${JSON.stringify(name)}; held are: ${names || 'none'}`)
    }
    await flushMicrotasks()
  }

  /**
   * Makes the store unreachable, as if the server were down: claims wait or fail, and held locks can't be renewed, so that their leases
   * end. May be called again.
   */
  async disconnect(): Promise<void> {
    if (!this.connected) return
    this.connected = false
    for (const session of this.sessions) session.disconnected(unreachable())
    await flushMicrotasks()
  }

  /**
   * Makes the store reachable again, with all its data. Resolves when holders and waiters have asked it again. May be called again.
   */
  async reconnect(): Promise<void> {
    if (this.connected) return
    this.connected = true
    // Releases go first, so that claims which ask again find these locks free.
    for (const release of [...this.releasing]) release()
    for (const session of this.sessions) session.restored()
    await flushMicrotasks()
  }

  override async listen(name: string, session: SessionListener): Promise<() => Promise<void>> {
    // Works while disconnected too, to hear of the reconnection. Messages sent meanwhile are lost.
    const leave = await super.listen(name, {
      granted: (id, grant) => this.connected && session.granted(id, grant),
      changed: (id) => this.connected && session.changed(id),
      othersWait: (id) => this.connected && session.othersWait(id),
      restored: () => session.restored(),
      disconnected: (error, elsewhere) => session.disconnected(error, elsewhere),
      warning: (code, message) => session.warning(code, message),
    })
    this.sessions.add(session)
    return async () => {
      this.sessions.delete(session)
      await leave()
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
    return this.connected ? super.release(name, id, options) : this.releaseLater(name, id, options)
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

  override async forget(name: string, text?: string): Promise<boolean> {
    this.assertConnected()
    return super.forget(name, text)
  }

  /**
   * A release without a connection. A server's would fail and be repeated after a pause, which never ends if the clock stands still. So
   * this one waits for the reconnection, and fails when the last repetition would: at the end of the lease, or after {@link
   * RELEASE_PATIENCE_MS}.
   */
  private async releaseLater(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held } = await super.query({ name })
    const lease = held.find((holder) => holder.id === id)
    return new Promise((resolve, reject) => {
      const end = (settle: () => void): void => {
        this.releasing.delete(release)
        for (const timer of timers) timer.cancel()
        settle()
      }
      const release = () => end(() => resolve(super.release(name, id, options)))
      const timers = [whenStill(this.clock, () => end(() => reject(standstill())))]
      if (lease !== undefined) {
        // The holder keeps a safety margin of 1 %.
        const restMs = Math.min(RELEASE_PATIENCE_MS, lease.expiresInMs * 0.99)
        timers.push(this.clock.after(restMs, () => end(() => reject(unreachable()))))
      }
      // The store may have been reconnected since.
      if (this.connected) release()
      else this.releasing.add(release)
    })
  }

  private assertConnected(): void {
    if (!this.connected) throw unreachable()
  }
}

function unreachable(): StoreFailure {
  return new StoreFailure('unreachable', 'the test disconnected the store')
}

function standstill(): StoreFailure {
  return new StoreFailure('refused', 'the test disconnected the store, and its clock stands still')
}

/** Calls `act` when the clock has not moved for {@link STANDSTILL_MS}. */
function whenStill(clock: Clock, act: () => void): Timer {
  let sinceMs = clock.now()
  const look = () => {
    if (clock.now() === sinceMs) return act()
    sinceMs = clock.now()
    timer = lookLater()
  }
  const lookLater = () => setTimeout(look, STANDSTILL_MS).unref()
  let timer = lookLater()
  return { cancel: () => clearTimeout(timer) }
}
