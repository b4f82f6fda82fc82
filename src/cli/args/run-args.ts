/** Parses and validates the arguments of `halocksmith run` and `halocksmith hold`. */

import { getPosixShell } from '../../util/platform.js'
import { formatCommand } from '../output/advice.js'
import { EXIT } from '../output/cli-result.js'
import { type Command, createCmdCommand } from '../process/windows/command-line.js'
import { parseDuration } from './duration.js'
import type { ParsedArgs } from './options.js'
import { requireNonEmptyName, UsageError } from './usage.js'

/** The arguments that `run` and `hold` have in common. */
export interface LockArgs {
  readonly name: string
  readonly slots: number
  /** Undefined selects the library's default. */
  readonly ttlMs: number | undefined
  readonly graceMs: number
  /** The exit code when the lock is busy. */
  readonly conflictExitCode: number
  /** Undefined means no timeout, except with `--once`, where it means no waiting. */
  readonly waitMs: number | undefined
}

export interface RunArgs extends LockArgs, Command {
  readonly mode: 'exclusive' | 'slots' | 'shared' | 'once' | 'lead'
  readonly keepMs: number
  /** The interval between runs. If set, it is used instead of `keepMs`. */
  readonly everyMs: number | undefined
}

export interface HoldArgs extends LockArgs {
  readonly mode: 'exclusive' | 'slots' | 'shared'
  /** The lock is held until this process exits. Undefined selects the parent process. */
  readonly pid: number | undefined
}

const HOLD_MODES = ['slots', 'shared'] as const
const MODES = [...HOLD_MODES, 'once', 'every', 'lead'] as const
const MAX_INT32 = 2 ** 31 - 1

export function parseRunArgs(parsed: ParsedArgs): RunArgs {
  const { values } = parsed
  const { name, ...command } = parseNameAndCommand(parsed)
  const mode = parseMode(values, MODES)
  if (values.keep !== undefined && !values.once) throw new UsageError('--keep has no effect without --once')
  const everyMs = parseDurationOption(values, 'every')
  if (everyMs === 0) throw new UsageError('--every must be greater than 0s')
  const lockArgs = parseLockArgs(name, values)
  return { ...lockArgs, ...command, mode: mode === 'every' ? 'once' : mode, keepMs: parseDurationOption(values, 'keep') ?? 0, everyMs }
}

export function parseHoldArgs({ values, positionals }: ParsedArgs): HoldArgs {
  const [name, ...extra] = positionals
  if (name === undefined || extra.length > 0)
    throw new UsageError('hold requires exactly one lock name: halocksmith hold NAME || exit. To run a command, use halocksmith run')
  return { ...parseLockArgs(name, values), mode: parseMode(values, HOLD_MODES), pid: parseIntegerOption(values, 'pid', 1, MAX_INT32) }
}

function parseNameAndCommand({ values, positionals, rest }: ParsedArgs): { name: string } & Command {
  if (typeof values.command === 'string') {
    const [name, ...extra] = [...positionals, ...(rest ?? [])]
    if (extra.length > 0) throw new UsageError('--command and a command after -- cannot be used together')
    return { name: requireName(name), ...createShellCommand(values.command) }
  }
  // A name that starts with a dash also goes after `--`: `run -- -name -- COMMAND`.
  if (positionals.length === 0 && rest?.[1] === '--')
    return parseNameAndCommand({ values, positionals: rest.slice(0, 1), rest: rest.slice(2) })
  const [name, ...extra] = positionals
  if (rest === undefined) {
    const command = extra.length > 0 ? extra : ['COMMAND']
    throw new UsageError(`missing -- before the command. Use: ${formatCommand('run', values, requireName(name), command)}`)
  }
  if (rest.length === 0 || rest[0] === '') throw new UsageError('missing command after --')
  return { name: requireName(name), command: rest }
}

function createShellCommand(script: string): Command {
  const shell = getPosixShell()
  try {
    return shell === undefined ? createCmdCommand(script) : { command: [shell, '-c', script] }
  } catch (error) {
    throw new UsageError(`--command: ${(error as Error).message}. Join the lines with &&`)
  }
}

function requireName(name: string | undefined): string {
  if (name === undefined) throw new UsageError('run requires a lock name: halocksmith run NAME -- COMMAND')
  return name
}

function parseMode<M extends (typeof MODES)[number]>(values: ParsedArgs['values'], modes: readonly M[]): M | 'exclusive' {
  const chosen = modes.filter((option) => values[option] !== undefined)
  // `--exclusive` conflicts only with these two options: all other modes are exclusive.
  const hasConflict = values.exclusive && (values.slots ?? values.shared) !== undefined
  const names = hasConflict ? [...chosen, 'exclusive'] : chosen
  if (names.length > 1) throw new UsageError(`${names.map((name) => `--${name}`).join(' and ')} cannot be used together`)
  return chosen[0] ?? 'exclusive'
}

function parseLockArgs(name: string, values: ParsedArgs['values']): LockArgs {
  if (values.wait !== undefined && values['no-wait']) throw new UsageError('--wait and --no-wait cannot be used together')
  return {
    name: requireNonEmptyName(name),
    slots: parseIntegerOption(values, 'slots', 1, MAX_INT32) ?? 1,
    ttlMs: parseDurationOption(values, 'ttl'),
    // Rounded up, because the watchdog is a shell script and POSIX `sleep` takes only whole seconds.
    graceMs: Math.ceil((parseDurationOption(values, 'grace') ?? 10_000) / 1_000) * 1_000,
    conflictExitCode: parseIntegerOption(values, 'conflict-exit-code', 0, 255) ?? EXIT.busy,
    waitMs: values['no-wait'] ? 0 : parseDurationOption(values, 'wait'),
  }
}

function parseDurationOption(values: ParsedArgs['values'], option: string): number | undefined {
  const text = values[option]
  return typeof text === 'string' ? parseDuration(option, text) : undefined
}

function parseIntegerOption(values: ParsedArgs['values'], option: string, min: number, max: number): number | undefined {
  const text = values[option]
  if (typeof text !== 'string') return undefined
  if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
  throw new UsageError(`--${option} must be an integer from ${min} to ${max}. Received ${JSON.stringify(text)}`)
}
