/** The `doctor` checks of how a Redis server can lose locks: by eviction, in a restart and in a failover. */

import { syncsEveryWrite } from '../../../../store/redis/grace/server-rules.js'
import { type Finding, tradeOff, unchecked, warning } from '../finding.js'
import { createLossFinding, describeLoss, TWO_HOLDERS, UNPROTECTED_DATA } from '../losses.js'

/** Returns a field of the reply to `INFO`, or '' if it is missing. */
export type InfoReader = (name: string) => string

/** What follows a loss. */
export interface Protection {
  /** 0 if the grace period is turned off, or the server is behind a proxy. */
  readonly graceMs: number
  /** A quorum has no grace period. It quarantines a server that has restarted. */
  readonly isQuorum: boolean
}

const QUARANTINE_RISK = 'After a restart, the server is quarantined until the leases that it may have lost have ended.'

/** @param config the reply to `CONFIG GET *append*`. Empty if unavailable */
export function checkLosses(label: string, field: InfoReader, config: readonly string[], protection: Protection): Finding[] {
  const eviction = checkEviction(label, field, protection)
  if (field('role') === 'slave') return eviction
  return [...eviction, ...checkPersistence(label, field, config, protection), ...checkFailover(label, field, protection)]
}

function checkEviction(label: string, field: InfoReader, { graceMs, isQuorum }: Protection): Finding[] {
  const policy = field('maxmemory_policy')
  if (policy === 'noeviction' || field('maxmemory') === '0') return []

  // Only there can a script read the grace record together with a lock.
  const isSingleRedis = !isQuorum && field('cluster_enabled') !== '1' && field('dragonfly_version') === ''
  const isDetected = isSingleRedis && graceMs > 0 && policy !== ''
  const consequence = isDetected
    ? `New locks then wait until the holders have been told. ${UNPROTECTED_DATA}`
    : `No grace period follows, so ${TWO_HOLDERS}.`
  const risk = `When memory is low, the server may evict held locks. ${consequence}`
  if (policy === '') return [unchecked(`maxmemory-policy of ${label}`, risk, 'Check that it is set to noeviction.')]
  return [(isDetected ? tradeOff : warning)(`${label} has maxmemory-policy ${policy}`, risk, 'Set maxmemory-policy noeviction.')]
}

function checkPersistence(label: string, field: InfoReader, config: readonly string[], { graceMs, isQuorum }: Protection): Finding[] {
  const isAofEnabled = field('aof_enabled') !== '0'
  if (isAofEnabled && syncsEveryWrite(config)) return []

  // Without that permission, the processes have no proof that a restart was lossless.
  const remedy = 'Set appendonly yes, appendfsync always and no-appendfsync-on-rewrite no, and allow +config|get to every user that locks.'
  const risk = isQuorum ? QUARANTINE_RISK : describeLoss('A restart', graceMs)
  if (isAofEnabled && !config.includes('appendfsync')) return [unchecked(`whether ${label} syncs every write to disk`, risk, remedy)]

  const what = `${label} does not sync every write to disk`
  return [isQuorum ? tradeOff(what, risk, remedy) : createLossFinding(what, 'A restart', graceMs, remedy)]
}

/** The application may already follow the advice, which only it can tell. So this is never a warning. */
function checkFailover(label: string, field: InfoReader, { graceMs, isQuorum }: Protection): Finding[] {
  const count = Number(field('connected_slaves'))
  if (isQuorum || count === 0) return []
  const what = `${label} has ${count} asynchronous ${count === 1 ? 'replica' : 'replicas'}`
  const remedy =
    `To make a failover lossless, set minReplicas: ${count} in every application, or more if a replica is down now. ` +
    'Its requests then fail while one is down, and so after a crash of the primary until that has been replaced.'
  return [tradeOff(what, describeLoss('A failover', graceMs), remedy)]
}
