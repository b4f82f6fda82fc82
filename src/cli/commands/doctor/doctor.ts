/** `halocksmith doctor`: checks the store's connectivity and configuration, and reports each problem with its risk and its fix. */

import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { ALL_STORES, type BuiltInProvider } from '../../../store/all-stores.js'
import { resolveStoreOptions } from '../../../store/factory.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import { Warnings } from '../../../warnings.js'
import type { ParsedArgs } from '../../args/options.js'
import { UsageError } from '../../args/usage.js'
import { type CliResult, EXIT } from '../../output/cli-result.js'
import { toSafeJson } from '../../output/table.js'
import { getTerminalInfo } from '../../output/terminal.js'
import { type Finding, warning } from './finding.js'
import { formatFinding } from './format-finding.js'
import { checkMongodb } from './mongodb/checks.js'
import { checkMysql } from './mysql/checks.js'
import { checkPostgres } from './postgres/checks.js'
import { checkRedis } from './redis/checks.js'
import { checkDirectory } from './sqlite/missing-store.js'

type StoreCheck<Settings> = (locksmith: Locksmith, settings: Settings, options: LocksmithOptions) => Promise<Finding[]>

/** Not part of the providers, which every application bundles. The type requires an entry for each of them. */
const CHECKS: { [Provider in BuiltInProvider as Provider['name']]: StoreCheck<ReturnType<Provider['resolve']>> } = {
  SQLite: checkDirectory,
  PostgreSQL: checkPostgres,
  MySQL: checkMysql,
  MongoDB: checkMongodb,
  Redis: checkRedis,
}

/** The most severe finding determines the exit code. */
const EXIT_CODES = { note: EXIT.success, warning: 1, problem: 2 } as const

export function validateDoctorArgs({ positionals }: ParsedArgs): void {
  if (positionals.length > 0) throw new UsageError('doctor does not take arguments. Select the store with --url')
}

export async function doctorCommand(locksmith: Locksmith, { values }: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const findings: Finding[] = []
  // A new destination receives the warnings that the first validation of the options has already emitted.
  const warnings = new Warnings((emitted) => findings.push(toFinding(emitted)))
  const { provider, settings } = resolveStoreOptions(ALL_STORES, options, warnings)
  findings.push(...(await withProcessAlive(() => CHECKS[provider.name as keyof typeof CHECKS](locksmith, settings as never, options))))
  const code = Math.max(...findings.map(({ level }) => EXIT_CODES[level]))
  if (values.json) return { code, output: toSafeJson(findings) }

  const terminal = getTerminalInfo()
  return { code, output: findings.map((finding) => formatFinding(finding, terminal)).join('\n') }
}

function toFinding({ code, message }: { code: string; message: string }): Finding {
  return warning(message, 'The store may not be configured as you intended.', `See docs/errors.md#${code.toLowerCase()}.`)
}
