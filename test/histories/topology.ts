/** Describes a topology: its servers, how processes connect to it, its faults, and what it guarantees despite them. */

import type { RedisServer } from '../../scripts/servers/redis-server.mjs'
import type { ConnectionSpec, ContendedLock } from '../support/processes/contender.js'
import type { Random } from '../support/util/random.mjs'

export interface Topology<S extends Deployment = Deployment> {
  readonly name: string
  /** Default: `redis`. */
  readonly store?: 'sqlite' | 'postgres' | 'records' | 'redis'
  start(): Promise<S>
  readonly faults: readonly Fault<S>[]
  /** Checked in addition to the universal guarantees: fencing works, no two holders share a token, and every claim settles. */
  readonly guarantees: Guarantees
  /** The codes of warnings that processes are expected to emit. */
  readonly warnings?: readonly string[]
  /** Whether the topology supports semaphores with several permits. Default: true. */
  readonly semaphores?: boolean
  /** Whether `once()` is supported. Default: true. */
  readonly once?: boolean
  /** Locks to contend for in addition to the default ones. */
  readonly extraContended?: readonly ContendedLock[]
  /** Whether every second process blocks its event loop briefly at random. Default: false. */
  readonly blocks?: boolean
  /** Whether processes are stopped and killed between the faults. Default: true, unless they block. */
  readonly processesFail?: boolean
  /** The lease of every claim. */
  readonly ttlMs: number
  /** After the last fault and its grace period, once the servers are stable, every process must acquire every name within this time. */
  readonly recoverMs: number
}

export interface Guarantees {
  /** Mutual exclusion holds. If false, only fencing protects the data. */
  readonly exclusive: boolean
  readonly reason: string
  /**
   * The faults lose writes, so mutual exclusion depends on the grace period. `graceMs` is then the lease, which is the least that the
   * guarantee allows. Default: false, and a grace period is a violation.
   */
  readonly needsGracePeriod?: boolean
  /** The names that faults force-release or delete, which are exempt from mutual exclusion. */
  readonly revokedNames?: readonly string[]
  /** The time between two grants that token order needs after data loss. Default: 0, or no token order if `needsGracePeriod`. */
  readonly tokenGapMs?: number
  /** Every waiter is served within this time, and no lock is lost. Default: no such guarantee, and claims wait only briefly. */
  readonly servedWithinMs?: number
  /**
   * Claims of different processes are granted in arrival order, within the bound for local handoff. Requires one queue on one persistent
   * server.
   */
  readonly strictOrder?: boolean
}

/** The running servers of a topology. */
export interface Deployment {
  /** How the processes connect to the store. */
  readonly source: ConnectionSpec
  /** How half of the processes connect instead, for example with a delay. */
  readonly slowSource?: ConnectionSpec
  /** Resolves when the servers have recovered from a fault: a primary exists and accepts writes. */
  waitUntilStable(): Promise<void>
  /** The servers that currently store locks. */
  primaries(): Promise<readonly RedisServer[]>
  /** Keys that may remain in addition to the leftovers of each name. */
  readonly allowedKeys?: readonly string[]
  close(): Promise<void>
}

export interface Fault<S extends Deployment = Deployment> {
  readonly description: string
  /** Injects the fault, and resolves to a function that ends it. All random choices must use `random`. */
  inject(deployment: S, random: Random, processes: Processes): Promise<() => Promise<void> | void>
}

/** What a fault of the servers can do to the processes at the same time. */
export interface Processes {
  readonly count: number
  runFor(durationMs: number): Promise<void>
  /** Stops half of them, so that their holders cannot notice a loss. Resolves to a function that resumes them once their leases have ended. */
  stopHalf(): Promise<() => Promise<void>>
}
