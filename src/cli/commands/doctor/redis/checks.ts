/** The `doctor` checks for one Redis server: version, eviction, persistence, replication and clock. */

import { isCommandDenied } from '../../../../store/redis/clients/shared/library-errors.js'
import { wallMs } from '../../../../util/time/native-timers.js'
import { formatDuration } from '../../../args/duration.js'
import { type Finding, note, problem, unchecked, warning } from '../finding.js'
import { createInfoDeniedFinding, type DiscoveredServer } from './discovery.js'

const MAX_CLOCK_SKEW_MS = 1_000
const MAX_REPLICA_LAG_BYTES = 1_000_000
const MIN_REDIS_VERSION = 6
const CLOCK_SKEW_RISK = 'Clock skew does not affect locking, but log timestamps and cron schedules will not match.'

export async function checkRedisSettings({ client, label, info }: DiscoveredServer): Promise<Finding[]> {
  if (typeof info !== 'string') {
    if (isCommandDenied(info)) return [createInfoDeniedFinding(`${label}: ${info.message}`)]
    const remedy = 'Start the server, or check the network and its ACL rules.'
    return [warning(`no response from ${label}: ${info.message}`, 'The server may be unavailable when it is needed.', remedy)]
  }
  const field = (name: string): string => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1] ?? ''
  const fsyncReply = await client.command(['CONFIG', 'GET', 'appendfsync']).catch(() => undefined)
  return [
    ...checkVersion(label, field),
    ...checkEviction(label, field),
    ...checkPersistence(label, field, fsyncReply),
    ...checkReplication(label, field, info),
  ]
}

type InfoReader = (name: string) => string

function checkVersion(label: string, field: InfoReader): Finding[] {
  const valkey = field('valkey_version')
  const redis = field('redis_version')
  if (valkey === '' && redis === '')
    return [unchecked(`the version of ${label}`, 'The server may lack required commands.', 'Use Redis 6 or later, or Valkey.')]
  const version = note(`${label} is ${valkey === '' ? `Redis ${redis}` : `Valkey ${valkey}`}`)
  if (valkey !== '' || Number.parseInt(redis, 10) >= MIN_REDIS_VERSION) return [version]
  const remedy = 'Upgrade to Redis 6 or later, or Valkey.'
  return [version, problem(`${label} is older than Redis ${MIN_REDIS_VERSION}`, 'The server lacks required commands.', remedy)]
}

function checkEviction(label: string, field: InfoReader): Finding[] {
  const policy = field('maxmemory_policy')
  if (policy === 'noeviction' || field('maxmemory') === '0') return []
  const risk = 'When memory is low, the server may evict held locks, and other processes can then acquire them.'
  if (policy === '') return [unchecked(`maxmemory-policy of ${label}`, risk, 'Check that it is set to noeviction.')]
  return [warning(`${label} has maxmemory-policy ${policy}`, risk, 'Set maxmemory-policy noeviction.')]
}

/** @param fsyncReply the reply to `CONFIG GET appendfsync`: an array (RESP2) or a map (RESP3). Undefined or empty if unavailable. */
function checkPersistence(label: string, field: InfoReader, fsyncReply: unknown): Finding[] {
  const [fsyncPolicy] = /\b(?:always|everysec|no)\b/.exec(JSON.stringify(fsyncReply) ?? '') ?? []
  const isAofEnabled = field('aof_enabled') !== '0'
  if (field('role') === 'slave' || (isAofEnabled && fsyncPolicy === 'always')) return []
  const risk = 'A restart can lose recent locks, and other processes can then acquire them while their holders are still running.'
  const remedy = 'Set appendonly yes and appendfsync always, or protect your data with fencing tokens.'
  if (isAofEnabled && fsyncPolicy === undefined)
    return [unchecked(`whether ${label} syncs every write to disk`, risk, `${remedy} To enable this check, grant the user +config|get.`)]
  return [warning(`${label} does not sync every write to disk`, risk, remedy)]
}

function checkReplication(label: string, field: InfoReader, info: string): Finding[] {
  const findings: Finding[] = []
  if (field('role') === 'slave' && field('master_link_status') !== 'up') {
    const remedy = 'Check the network between the two servers, and the masterauth setting.'
    findings.push(problem(`${label} cannot reach its primary`, 'The replica is missing recent locks.', remedy))
  }
  for (const [, host = '', port = '', offset] of info.matchAll(/^slave\d+:ip=([^,]*),port=(\d+),.*?offset=(\d+)/gm)) {
    const lagBytes = Number(field('master_repl_offset')) - Number(offset)
    if (lagBytes <= MAX_REPLICA_LAG_BYTES) continue
    const remedy = 'Use minReplicas, or investigate the replication lag.'
    findings.push(
      warning(`the replica ${host}:${port} is ${lagBytes} bytes behind ${label}`, 'A failover would lose recent locks.', remedy),
    )
  }
  return findings
}

export async function checkRedisClock({ client, label }: DiscoveredServer): Promise<Finding[]> {
  const beforeMs = wallMs()
  const reply = await client.command(['TIME']).catch(() => undefined)
  if (!Array.isArray(reply)) return [unchecked(`the clock of ${label}`, CLOCK_SKEW_RISK, 'Grant the user +time.')]
  return checkClockSkew(label, Number(reply[0]) * 1_000 + Number(reply[1]) / 1_000, beforeMs)
}

/** @param beforeMs the local time at which the server's time was requested */
export function checkClockSkew(label: string, serverMs: number, beforeMs: number): Finding[] {
  // The server read its clock at some point between `beforeMs` and now.
  const skewMs = serverMs > wallMs() ? serverMs - wallMs() : Math.min(0, serverMs - beforeMs)
  if (Math.abs(skewMs) < MAX_CLOCK_SKEW_MS) return []
  const summary = `the clock of ${label} is ${formatDuration(Math.abs(skewMs))} ${skewMs > 0 ? 'ahead of' : 'behind'} the local clock`
  return [warning(summary, CLOCK_SKEW_RISK, 'Synchronize both clocks with NTP.')]
}
