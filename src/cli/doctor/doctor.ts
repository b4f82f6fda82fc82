/** `halocksmith doctor`: looks for what may go wrong with locks. Each problem comes with its risk and its remedy. */

import type { Locksmith } from '../../locksmith/locksmith.js'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../options/locksmith.js'
import type { Place } from '../../store/choose.js'
import type { RedisSettings } from '../../store/redis/options/redis-options.js'
import type { LockStore } from '../../store/store.js'
import { EXIT } from '../exit-codes.js'
import type { Parsed } from '../options.js'
import type { Outcome } from '../outcome.js'
import { painter, plainLines, type Style, toJson } from '../table.js'
import { screen } from '../terminal.js'
import { UsageError } from '../usage.js'
import type { Finding } from './finding.js'
import { lookAtFolder } from './folder.js'
import { abandoned, keysOfV2, tryOut } from './locks.js'
import { lookAtDatabase } from './postgres.js'
import { openServers } from './servers.js'
import { clockOf, settingsOf } from './settings.js'

/** The exit code is that of the worst finding. */
const CODES = { note: EXIT.done, warning: 1, problem: 2 } as const
const RIGHTS = 'If a right is missing, grant it: docs/redis.md has the list.'
const INDENT = ' '.repeat(9)
const MARKS: Record<Finding['level'], [string, Style]> = {
  note: ['ok', 'green'],
  warning: ['warning', 'yellow'],
  problem: ['problem', 'red'],
}
const UNCHECKED_MARK: [string, Style] = ['skipped', 'dim']

export function checkNothing({ positionals }: Parsed): void {
  if (positionals.length > 0) throw new UsageError('doctor takes options only: say where the locks are with --url')
}

export async function doctor(locksmith: Locksmith, { values }: Parsed, options: LocksmithOptions): Promise<Outcome> {
  // Never a `LockStore`, because the command line has no way to pass one in.
  const place = resolveLocksmithOptions(options).place as Exclude<Place, LockStore>
  const findings = await lookAt(place, locksmith, options)
  const code = Math.max(...findings.map(({ level }) => CODES[level]))
  return { code, output: values.json ? toJson(findings) : findings.map(describe).join('\n') }
}

function lookAt(place: Exclude<Place, LockStore>, locksmith: Locksmith, options: LocksmithOptions): Promise<Finding[]> {
  if ('folder' in place) return lookAtFolder(locksmith, place.folder, options)
  return 'table' in place ? lookAtDatabase(locksmith, place, options) : lookAtServers(locksmith, place)
}

async function lookAtServers(locksmith: Locksmith, settings: RedisSettings): Promise<Finding[]> {
  const { servers, findings, canLock } = await openServers(settings)
  try {
    const looks = servers.map(async (server) => [
      ...(await settingsOf(server)),
      ...(await clockOf(server)),
      ...(await keysOfV2(server, settings.prefix)),
    ])
    findings.push(...(await Promise.all(looks)).flat())
    if (canLock) findings.push(...(await tryOut(locksmith, RIGHTS)), ...(await abandoned(locksmith)))
    return findings
  } finally {
    await Promise.all(servers.map(({ client }) => client.close()))
  }
}

function describe({ level, what, risk, remedy, unchecked }: Finding): string {
  const [mark, style] = unchecked ? UNCHECKED_MARK : MARKS[level]
  const lines = [what, risk, remedy].filter((text) => text !== undefined).map((text) => plainLines(text, INDENT))
  return `${painter(screen())(style, mark.padEnd(7))}  ${lines.join(`\n${INDENT}`)}`
}
