/** The `doctor` checks for Redis: each server's version, eviction, persistence, replication, clock and halocksmith 2 locks. */

import type { Locksmith } from '../../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../../options/locksmith.js'
import { isCommandDenied } from '../../../../store/redis/clients/shared/library-errors.js'
import type { RedisSettings } from '../../../../store/redis/options/redis-options.js'
import { wallMs } from '../../../../util/time/native-timers.js'
import { type Finding, note, problem, unchecked, warning } from '../finding.js'
import { CLOCK_SKEW_RISK, checkClockSkew, measureLatency } from '../latency.js'
import { checkAcquire, checkStuckLocks } from '../locks.js'
import { getGraceMs } from '../losses.js'
import { createInfoDeniedFinding, createUnavailableFinding, type DiscoveredServer, discoverServers } from './discovery.js'
import { checkLosses, type InfoReader, type Protection } from './losses.js'
import { BEHIND_PROXY_REMEDY } from './proxy.js'

const MAX_REPLICA_LAG_BYTES = 1_000_000
const MIN_REDIS_VERSION = 6
const ACL_REMEDY = 'If a permission is missing, grant the ACL rules listed in docs/redis-acl.md.'
const PROXY_OUTAGE_REMEDY = 'Check that the proxy reaches each of its servers, and that they allow scripts.'
/** Bounds the scan for halocksmith 2 locks, because the database may contain very many other keys. */
const SCAN_ROUNDS = 100
const SCAN_KEYS = 1_000
const V2_RISK = "Only the v2 API and protocol: 'setnx' share locks with halocksmith 2. Other processes fail on these keys, or ignore them."
/** What a holder with the `setnx` protocol writes to the key of halocksmith 2: its expiry and its token. */
const V2_COPY = /^\d+\.\d{16}$/

export async function checkRedis(locksmith: Locksmith, settings: RedisSettings, options: LocksmithOptions): Promise<Finding[]> {
  const { servers, findings, canLock, isProxy = false, isQuorum = false } = await discoverServers(settings)
  const protection = { graceMs: isProxy ? 0 : getGraceMs(options), isQuorum }
  try {
    const checks = servers.map(async (server) => [
      ...(await checkRedisSettings(server, protection)),
      ...(await checkRedisClock(server)),
      ...(await checkV2Keys(server, settings.prefix)),
    ])
    const serverFindings = (await Promise.all(checks)).flat()
    findings.push(...(isProxy ? serverFindings.map(withProxyRemedy) : serverFindings))
    if (!canLock) return findings
    // The notes about a proxy say whether it forwards notifications.
    const ignoredCodes = isProxy ? ['NO_CHANNEL_RIGHT', 'NO_WAKE_UP'] : []
    const acquired = await checkAcquire(locksmith, isProxy ? PROXY_OUTAGE_REMEDY : ACL_REMEDY, 'docs/redis.md', ignoredCodes)
    const latency = acquired.some(({ level }) => level === 'problem') ? [] : await measureLatency(locksmith, options)
    findings.push(...acquired, ...latency, ...(await checkStuckLocks(locksmith, options, isProxy ? BEHIND_PROXY_REMEDY : undefined)))
    return findings
  } finally {
    await Promise.all(servers.map(({ client }) => client.close()))
  }
}

/** A skipped check advises a permission for its command, which does not help if the proxy is what refuses it. */
function withProxyRemedy(finding: Finding): Finding {
  return finding.unchecked ? { ...finding, remedy: BEHIND_PROXY_REMEDY } : finding
}

async function checkRedisSettings({ client, label, info }: DiscoveredServer, protection: Protection): Promise<Finding[]> {
  if (typeof info !== 'string') {
    if (isCommandDenied(info)) return [createInfoDeniedFinding(`${label}: ${info.message}`)]
    return [createUnavailableFinding({ label, reply: info }, 'Lock requests fail if they need this server.')]
  }
  const field = (name: string): string => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1] ?? ''
  const config = await client.command(['CONFIG', 'GET', '*append*']).catch(() => undefined)
  return [
    ...checkVersion(label, field),
    ...checkLosses(label, field, Array.isArray(config) ? config.map(String) : [], protection),
    ...checkReplication(label, field, info),
  ]
}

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

async function checkRedisClock({ client, label }: DiscoveredServer): Promise<Finding[]> {
  const beforeMs = wallMs()
  const reply = await client.command(['TIME']).catch(() => undefined)
  if (!Array.isArray(reply)) return [unchecked(`the clock of ${label}`, CLOCK_SKEW_RISK, 'Grant the user +time.')]
  return checkClockSkew(label, Number(reply[0]) * 1_000 + Number(reply[1]) / 1_000, beforeMs)
}

/** Finds locks of halocksmith 2: string keys that consist of the prefix and the lock name, and whose value is a timestamp. */
async function checkV2Keys({ client, label, info }: DiscoveredServer, prefix: string): Promise<Finding[]> {
  if (typeof info !== 'string' || /^role:slave/m.test(info)) return []
  const pattern = `${prefix.replace(/[\\*?[\]]/g, '\\$&')}*`
  const keys: string[] = []
  let cursor = '0'
  for (let round = 0; round < SCAN_ROUNDS; round++) {
    const reply = await client
      .command(['SCAN', cursor, 'MATCH', pattern, 'COUNT', String(SCAN_KEYS), 'TYPE', 'string'])
      .catch(() => undefined)
    if (!Array.isArray(reply) || !Array.isArray(reply[1]))
      return [
        unchecked(`whether ${label} has halocksmith 2 locks`, V2_RISK, 'If halocksmith 2 was used with this server, grant the user +scan.'),
      ]
    const found = reply[1].map(String)
    // A key that cannot be read is reported.
    const values = await Promise.all(found.map((key) => client.command(['GETRANGE', key, '0', '63']).then(String, () => 'unknown')))
    keys.push(...found.filter((_, i) => values[i] !== '' && !V2_COPY.test(values[i] as string)))
    cursor = String(reply[0])
    if (cursor === '0') break
  }
  if (keys.length === 0) {
    const summary = `found no halocksmith 2 locks in the first ${SCAN_ROUNDS * SCAN_KEYS} keys of ${label}; the rest were not scanned`
    return cursor === '0' ? [] : [note(summary)]
  }
  return [
    warning(
      `${label} has ${keys.length} lock keys from halocksmith 2: ${keys.slice(0, 3).join(', ')}${keys.length > 3 ? ', …' : ''}`,
      V2_RISK,
      "While halocksmith 2 is running, pass protocol: 'setnx' to createLocksmith(). Afterward, delete the keys that are left.",
    ),
  ]
}
