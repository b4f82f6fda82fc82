/** `halocksmith doctor`: checks the store's connectivity and configuration, and reports each problem with its risk and its fix. */

import type { Locksmith } from '../../../locksmith/locksmith.js'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../../options/locksmith.js'
import type { StoreConfig } from '../../../store/factory.js'
import type { RedisSettings } from '../../../store/redis/options/redis-options.js'
import type { LockStore } from '../../../store/store.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import type { ParsedArgs } from '../../args/options.js'
import { UsageError } from '../../args/usage.js'
import { type CliResult, EXIT } from '../../output/cli-result.js'
import { createStyler, escapeMultiline, type TextStyle, toSafeJson } from '../../output/table.js'
import { getTerminalInfo } from '../../output/terminal.js'
import { describeMissingStore } from '../missing-store.js'
import { checkFileStore } from './file/checks.js'
import { checkMissingFileStore } from './file/missing-store.js'
import type { Finding } from './finding.js'
import { measureLatency } from './latency.js'
import { checkAbandonedLocks, checkAcquire, checkV2Keys } from './locks.js'
import { checkPostgres } from './postgres/checks.js'
import { checkRedisClock, checkRedisSettings } from './redis/checks.js'
import { discoverServers } from './redis/discovery.js'

/** The most severe finding determines the exit code. */
const EXIT_CODES = { note: EXIT.success, warning: 1, problem: 2 } as const
const ACL_REMEDY = 'If a permission is missing, grant the ACL rules listed in docs/redis.md.'
const INDENT = ' '.repeat(9)
const LABELS: Record<Finding['level'], [string, TextStyle]> = {
  note: ['ok', 'green'],
  warning: ['warning', 'yellow'],
  problem: ['problem', 'red'],
}
const UNCHECKED_LABEL: [string, TextStyle] = ['skipped', 'dim']

export function validateDoctorArgs({ positionals }: ParsedArgs): void {
  if (positionals.length > 0) throw new UsageError('doctor does not take arguments. Select the store with --url')
}

export async function doctorCommand(locksmith: Locksmith, { values }: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  // Never a `LockStore`, because the CLI cannot be given one.
  const storeConfig = resolveLocksmithOptions(options).storeConfig as Exclude<StoreConfig, LockStore>
  const findings = await checkStore(storeConfig, locksmith, options)
  const code = Math.max(...findings.map(({ level }) => EXIT_CODES[level]))
  return { code, output: values.json ? toSafeJson(findings) : findings.map(formatFinding).join('\n') }
}

function checkStore(storeConfig: Exclude<StoreConfig, LockStore>, locksmith: Locksmith, options: LocksmithOptions): Promise<Finding[]> {
  if ('dir' in storeConfig) {
    const missing = describeMissingStore(options)
    return missing === undefined
      ? checkFileStore(locksmith, storeConfig.dir, options)
      : checkMissingFileStore(storeConfig.dir, missing, options)
  }
  if ('table' in storeConfig) return withProcessAlive(() => checkPostgres(locksmith, storeConfig, options))
  return checkRedis(locksmith, storeConfig, options)
}

async function checkRedis(locksmith: Locksmith, settings: RedisSettings, options: LocksmithOptions): Promise<Finding[]> {
  const { servers, findings, canLock } = await discoverServers(settings)
  try {
    const checks = servers.map(async (server) => [
      ...(await checkRedisSettings(server)),
      ...(await checkRedisClock(server)),
      ...(await checkV2Keys(server, settings.prefix)),
    ])
    findings.push(...(await Promise.all(checks)).flat())
    if (!canLock) return findings
    const acquired = await checkAcquire(locksmith, ACL_REMEDY, 'docs/redis.md')
    const latency = acquired.some(({ level }) => level === 'problem') ? [] : await measureLatency(locksmith, options)
    findings.push(...acquired, ...latency, ...(await checkAbandonedLocks(locksmith)))
    return findings
  } finally {
    await Promise.all(servers.map(({ client }) => client.close()))
  }
}

function formatFinding({ level, what, risk, remedy, unchecked }: Finding): string {
  const [label, style] = unchecked ? UNCHECKED_LABEL : LABELS[level]
  const lines = [what, risk, remedy].filter((text) => text !== undefined).map((text) => escapeMultiline(text, INDENT))
  return `${createStyler(getTerminalInfo())(style, label.padEnd(7))}  ${lines.join(`\n${INDENT}`)}`
}
