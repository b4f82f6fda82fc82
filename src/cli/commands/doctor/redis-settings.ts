/** Checks the settings and the state of one server. */

import { isCommandDenied } from '../../../store/redis/clients/shared/library-errors.js'
import { wallMs } from '../../../util/time/native-timers.js'
import { formatDuration } from '../../args/duration.js'
import { type Finding, note, problem, unchecked, warning } from './finding.js'
import { createInfoDeniedFinding, type DiscoveredServer } from './redis-discovery.js'

/** Clocks that differ by less are no finding. */
const CLOCKS_MS = 1_000
/** Replicas that are behind by less are no finding. */
const BEHIND_BYTES = 1_000_000
const OLDEST_REDIS = 6
const CLOCKS = 'Locks do not depend on it, but if clocks differ, times in logs and cron jobs do not match.'

export async function checkRedisSettings({ client, label: describe, info }: DiscoveredServer): Promise<Finding[]> {
  if (typeof info !== 'string') {
    if (isCommandDenied(info)) return [createInfoDeniedFinding(`${describe}: ${info.message}`)]
    return [
      warning(
        `no answer from ${describe}: ${info.message}`,
        'It may be missing when it is needed.',
        'Start it, or look at the network and its rights.',
      ),
    ]
  }
  const field = (name: string): string => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1] ?? ''
  const writes = await client.command(['CONFIG', 'GET', 'appendfsync']).catch(() => undefined)
  return [
    ...versionOf(describe, field),
    ...memoryOf(describe, field),
    ...diskOf(describe, field, writes),
    ...replicationOf(describe, field, info),
  ]
}

type Field = (name: string) => string

function versionOf(describe: string, field: Field): Finding[] {
  const valkey = field('valkey_version')
  const redis = field('redis_version')
  if (valkey === '' && redis === '')
    return [unchecked(`the version of ${describe}`, 'It may lack what locks need.', 'Use Redis 6 or later, or Valkey.')]
  const is = note(`${describe} is ${valkey === '' ? `Redis ${redis}` : `Valkey ${valkey}`}`)
  if (valkey !== '' || Number.parseInt(redis, 10) >= OLDEST_REDIS) return [is]
  return [
    is,
    problem(`${describe} is older than Redis ${OLDEST_REDIS}`, 'It lacks what locks need.', 'Update it to Redis 6 or later, or Valkey.'),
  ]
}

function memoryOf(describe: string, field: Field): Finding[] {
  const policy = field('maxmemory_policy')
  if (policy === 'noeviction' || field('maxmemory') === '0') return []
  const risk = 'When memory is short it may throw locks away, and others enter.'
  if (policy === '') return [unchecked(`maxmemory-policy of ${describe}`, risk, 'Look whether it is noeviction.')]
  return [warning(`${describe} has maxmemory-policy ${policy}`, risk, 'Set maxmemory-policy noeviction.')]
}

/** @param writes the server's reply about `appendfsync`: an array or a map, as the protocol has it. Undefined or empty: it did not tell */
function diskOf(describe: string, field: Field, writes: unknown): Finding[] {
  const [how] = /\b(?:always|everysec|no)\b/.exec(JSON.stringify(writes) ?? '') ?? []
  const isWritten = field('aof_enabled') !== '0'
  if (field('role') === 'slave' || (isWritten && how === 'always')) return []
  const risk = 'After a restart it has forgotten the latest locks, and others may enter while their holders go on.'
  const remedy = 'Set appendonly yes and appendfsync always, or protect your data with fencing tokens.'
  if (isWritten && how === undefined)
    return [unchecked(`whether ${describe} writes each change to disk`, risk, `${remedy} To let doctor look, grant the user +config|get.`)]
  return [warning(`${describe} does not write each change to disk`, risk, remedy)]
}

function replicationOf(describe: string, field: Field, info: string): Finding[] {
  const findings: Finding[] = []
  if (field('role') === 'slave' && field('master_link_status') !== 'up') {
    const remedy = 'Look at the network between them, and at masterauth.'
    findings.push(problem(`${describe} does not reach its primary`, 'It knows none of the latest locks.', remedy))
  }
  for (const [, host = '', port = '', offset] of info.matchAll(/^slave\d+:ip=([^,]*),port=(\d+),.*?offset=(\d+)/gm)) {
    const behind = Number(field('master_repl_offset')) - Number(offset)
    if (behind <= BEHIND_BYTES) continue
    const remedy = 'Use minReplicas, or find out what slows it down.'
    findings.push(
      warning(`the replica ${host}:${port} is ${behind} bytes behind ${describe}`, 'After a failover the latest locks are gone.', remedy),
    )
  }
  return findings
}

export async function checkRedisClock({ client, label: describe }: DiscoveredServer): Promise<Finding[]> {
  const beforeMs = wallMs()
  const reply = await client.command(['TIME']).catch(() => undefined)
  if (!Array.isArray(reply)) return [unchecked(`the clock of ${describe}`, CLOCKS, 'Grant the user +time.')]
  return checkClockSkew(describe, Number(reply[0]) * 1_000 + Number(reply[1]) / 1_000, beforeMs)
}

/** @param beforeMs this machine's time when the server was asked for its own */
export function checkClockSkew(describe: string, serverMs: number, beforeMs: number): Finding[] {
  // The server has looked at its clock at some time since then.
  const differenceMs = serverMs > wallMs() ? serverMs - wallMs() : Math.min(0, serverMs - beforeMs)
  if (Math.abs(differenceMs) < CLOCKS_MS) return []
  const what = `the clock of ${describe} is ${formatDuration(Math.abs(differenceMs))} ${differenceMs > 0 ? 'ahead of' : 'behind'} this machine's`
  return [warning(what, CLOCKS, 'Let both follow a time server.')]
}
