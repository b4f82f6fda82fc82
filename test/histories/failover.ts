/** What the topologies with asynchronous replicas have in common. */

import type { RedisServer } from '../../scripts/servers/redis-server.mjs'
import type { Guarantees } from './topology.js'

export const ASYNCHRONOUS: Guarantees = {
  exclusive: true,
  reason: 'a promoted replica may lack the newest grants, but no grant is used until their leases have ended',
  needsGracePeriod: true,
}

/** For how long the replicas receive nothing before their primary fails. */
export const LAG_MS = 1_500

/** Settings with which a failover gives a lock two holders, unless the grace period prevents it. */
export const LAGGING = {
  guarantees: ASYNCHRONOUS,
  // The lost leases must outlast the failover.
  ttlMs: 6_000,
  recoverMs: 9_000,
  // A lock that is always held has an earlier holder on the replica, whose lease hides the loss. These are often free.
  extraContended: Array.from({ length: 9 }, (_, i) => ({ names: [`file-${i}`], holdMs: [200, 1_200] as const, weight: 4 })),
  processesFail: false,
} as const

/** Keeps Redis replicas from receiving writes, because their primary rejects the password. Resolves to a function that ends this. */
export async function interruptReplication(replicas: readonly RedisServer[]): Promise<() => Promise<void>> {
  const setPassword = async (password: string) => {
    await Promise.all(replicas.map((replica) => replica.command('CONFIG', 'SET', 'masterauth', password)))
  }
  await setPassword('wrong')
  await Promise.all(replicas.map((replica) => replica.command('CLIENT', 'KILL', 'TYPE', 'master')))
  return () => setPassword('')
}
