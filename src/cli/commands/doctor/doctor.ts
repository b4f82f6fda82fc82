/** `halocksmith doctor`: looks for what may go wrong with locks. Each problem comes with its risk and its remedy. */

import type { Locksmith } from '../../../locksmith/locksmith.js'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../../options/locksmith.js'
import type { StoreConfig } from '../../../store/factory.js'
import type { RedisSettings } from '../../../store/redis/options/redis-options.js'
import type { LockStore } from '../../../store/store.js'
import type { ParsedArgs } from '../../args/options.js'
import { UsageError } from '../../args/usage.js'
import type { CliResult } from '../../output/cli-result.js'
import { EXIT } from '../../output/exit-codes.js'
import { createStyler, escapeMultiline, type TextStyle, toSafeJson } from '../../output/table.js'
import { getTerminalInfo } from '../../output/terminal.js'
import { checkFileStore } from './file-store.js'
import type { Finding } from './finding.js'
import { checkAbandonedLocks, checkAcquire, checkV2Keys } from './locks.js'
import { checkPostgres } from './postgres.js'
import { discoverServers } from './redis-discovery.js'
import { checkRedisClock, checkRedisSettings } from './redis-settings.js'

/** The exit code is that of the worst finding. */
const CODES = { note: EXIT.success, warning: 1, problem: 2 } as const
const RIGHTS = 'If a right is missing, grant it: docs/redis.md has the list.'
const INDENT = ' '.repeat(9)
const MARKS: Record<Finding['level'], [string, TextStyle]> = {
  note: ['ok', 'green'],
  warning: ['warning', 'yellow'],
  problem: ['problem', 'red'],
}
const UNCHECKED_MARK: [string, TextStyle] = ['skipped', 'dim']

export function validateDoctorArgs({ positionals }: ParsedArgs): void {
  if (positionals.length > 0) throw new UsageError('doctor takes options only: say where the locks are with --url')
}

export async function doctorCommand(locksmith: Locksmith, { values }: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  // Never a `LockStore`, because the command line has no way to pass one in.
  const place = resolveLocksmithOptions(options).storeConfig as Exclude<StoreConfig, LockStore>
  const findings = await lookAt(place, locksmith, options)
  const code = Math.max(...findings.map(({ level }) => CODES[level]))
  return { code, output: values.json ? toSafeJson(findings) : findings.map(describe).join('\n') }
}

function lookAt(place: Exclude<StoreConfig, LockStore>, locksmith: Locksmith, options: LocksmithOptions): Promise<Finding[]> {
  if ('dir' in place) return checkFileStore(locksmith, place.dir, options)
  return 'table' in place ? checkPostgres(locksmith, place, options) : lookAtServers(locksmith, place)
}

async function lookAtServers(locksmith: Locksmith, settings: RedisSettings): Promise<Finding[]> {
  const { servers, findings, canLock } = await discoverServers(settings)
  try {
    const looks = servers.map(async (server) => [
      ...(await checkRedisSettings(server)),
      ...(await checkRedisClock(server)),
      ...(await checkV2Keys(server, settings.prefix)),
    ])
    findings.push(...(await Promise.all(looks)).flat())
    if (canLock) findings.push(...(await checkAcquire(locksmith, RIGHTS)), ...(await checkAbandonedLocks(locksmith)))
    return findings
  } finally {
    await Promise.all(servers.map(({ client }) => client.close()))
  }
}

function describe({ level, what, risk, remedy, unchecked }: Finding): string {
  const [mark, style] = unchecked ? UNCHECKED_MARK : MARKS[level]
  const lines = [what, risk, remedy].filter((text) => text !== undefined).map((text) => escapeMultiline(text, INDENT))
  return `${createStyler(getTerminalInfo())(style, mark.padEnd(7))}  ${lines.join(`\n${INDENT}`)}`
}
