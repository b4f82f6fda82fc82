import { afterAll } from 'vitest'
import { createLocksmith, type LockInfo, type Locksmith, type LocksmithOptions } from '../../src/index.js'
import { eventually, type UntilOptions, until } from './util/until.js'

/** The location of a store. The URL is not read until the first query. */
export interface StoreLocation {
  readonly url: string
}

interface LockSnapshot {
  readonly held: LockInfo[]
  readonly pending: LockInfo[]
}

/** Queries a store from the test process without holding locks. Timestamps come from the machine-wide monotonic clock. */
export class Observer {
  #locksmith: Locksmith | undefined

  constructor(private readonly location: StoreLocation | (() => LocksmithOptions)) {}

  private get locksmith(): Locksmith {
    const { location } = this
    this.#locksmith ??= createLocksmith({ ...(typeof location === 'function' ? location() : { url: location.url }), name: 'observer' })
    return this.#locksmith
  }

  /** Returns a lock's holders, sorted by fencing token, and its waiters, in queue order. */
  async query(name: string): Promise<LockSnapshot> {
    const { held, pending } = await this.locksmith.query({ name })
    return { held: held.sort((a, b) => (a.fencingToken ?? 0) - (b.fencingToken ?? 0)), pending }
  }

  /** Returns the PIDs of a lock's holders. */
  async getHolderPids(name: string): Promise<number[]> {
    const { held } = await this.query(name)
    return held.map(({ pid }) => pid ?? 0)
  }

  /** Resolves to the PIDs of a lock's waiters, in queue order, when there are exactly `count`. */
  async waitForWaiters(name: string, count: number, timeoutMs = 10_000): Promise<number[]> {
    const description = `${count} claims wait for '${name}'`
    const pending = await this.waitFor(name, (snapshot) => snapshot.pending.length === count && snapshot.pending, {
      description,
      timeoutMs,
    })
    return pending.map(({ pid }) => pid ?? 0)
  }

  /** Polls a lock until `find` returns a result for its holders and waiters. Retries queries that time out on a slow server. */
  private async waitFor<T>(name: string, find: (snapshot: LockSnapshot) => T | undefined | false, options: UntilOptions): Promise<T> {
    return eventually(async () => {
      const snapshot = await this.query(name)
      const result = find(snapshot)
      if (result === undefined || result === false) throw new Error(`found ${JSON.stringify(snapshot)}`)
      return result
    }, options)
  }

  /** Resolves when the process holds the lock. */
  async waitUntilHeldBy(name: string, pid: number, timeoutMs = 10_000): Promise<LockInfo> {
    return this.waitFor(name, ({ held }) => held.find((holder) => holder.pid === pid), {
      description: `process ${pid} holds '${name}'`,
      timeoutMs,
    })
  }

  /** Resolves when exactly these processes hold the lock, each once. */
  async waitUntilHeldOnlyBy(name: string, pids: readonly number[]): Promise<void> {
    const expected = [...pids].sort().join()
    const matches = ({ held }: LockSnapshot) =>
      held
        .map(({ pid }) => pid)
        .sort()
        .join() === expected
    await this.waitFor(name, matches, { description: `only ${expected} hold '${name}'` })
  }

  /**
   * Returns lower and upper bounds for the expiry of a process's lease, according to the server's current state.
   *
   * @throws Error if the process does not hold the lock
   */
  async getLeaseExpiry(name: string, pid: number): Promise<{ notBeforeNs: bigint; notAfterNs: bigint; expiresInMs: number }> {
    const sentNs = process.hrtime.bigint()
    const { held } = await this.query(name)
    const receivedNs = process.hrtime.bigint()
    const expiresInMs = held.find((holder) => holder.pid === pid)?.expiresInMs
    if (expiresInMs === undefined) throw new Error(`process ${pid} does not hold '${name}'`)
    // The server reports its time and the expiry in whole milliseconds.
    return { notBeforeNs: sentNs + msToNs(expiresInMs - 1), notAfterNs: receivedNs + msToNs(expiresInMs + 1), expiresInMs }
  }

  /** Resolves when the lock has no holders. */
  async waitUntilFree(name: string, timeoutMs = 10_000): Promise<void> {
    await this.waitFor(name, ({ held }) => held.length === 0, { description: `'${name}' has no holders`, timeoutMs })
  }

  /** Resolves when the lock has no holders and no waiters. */
  async waitUntilUnused(name: string): Promise<void> {
    await this.waitFor(name, ({ held, pending }) => held.length + pending.length === 0, {
      description: `'${name}' is unused`,
      timeoutMs: 10_000,
    })
  }

  /** Resolves when at most `remainingMs` remain of a lease that the process does not renew. */
  async waitUntilExpiringWithin(name: string, pid: number, remainingMs: number): Promise<void> {
    await until(async () => (await this.getLeaseExpiry(name, pid)).expiresInMs <= remainingMs, {
      description: `the lease of process ${pid} on '${name}' expires within ${remainingMs} ms`,
      timeoutMs: 10_000,
    })
  }

  /** Resolves when the process has renewed its lease, so that more than `remainingMs` remain. */
  async waitUntilRenewed(name: string, pid: number, remainingMs: number): Promise<void> {
    await until(async () => (await this.getLeaseExpiry(name, pid)).expiresInMs > remainingMs, {
      description: `the lease of process ${pid} on '${name}' lasts for more than ${remainingMs} ms`,
    })
  }

  async close(): Promise<void> {
    await this.#locksmith?.close()
    this.#locksmith = undefined
  }
}

/** Creates an observer for the tests of a file. Call it at the top of the file, after `useRedis`. */
export function useObserver(location: StoreLocation): Observer {
  const observer = new Observer(location)
  afterAll(() => observer.close())
  return observer
}

/** Converts milliseconds to nanoseconds. */
export function msToNs(count: number): bigint {
  return BigInt(Math.round(count * 1_000_000))
}
