/** Reads what the arguments of `halocksmith run` and `hold` ask for. */

import { quoteLockName, quoteShellWord } from '../completion/shell-words.js'
import { EXIT } from '../output/exit-codes.js'
import { parseDuration } from './duration.js'
import type { ParsedArgs } from './options.js'
import { requireNonEmptyName, UsageError } from './usage.js'

/** How to ask for the lock. */
export interface LockArgs {
  readonly name: string
  readonly slots: number
  /** Undefined: the library's default. */
  readonly ttlMs: number | undefined
  readonly graceMs: number
  /** The exit code when the lock is busy. */
  readonly busyCode: number
  /** Undefined: no limit. Only `--once` does not wait then. */
  readonly waitMs: number | undefined
}

/** What `run` has to do. */
export interface RunArgs extends LockArgs {
  readonly command: readonly string[]
  readonly mode: 'alone' | 'slots' | 'shared' | 'once' | 'lead'
  readonly keepMs: number
  /** The time between two runs, in place of `keepMs`. Undefined: `keepMs` counts. */
  readonly everyMs: number | undefined
}

/** What `hold` has to do. */
export interface HoldArgs extends LockArgs {
  readonly mode: 'alone' | 'slots' | 'shared'
  /** The lock is kept until this process has ended. Undefined: the one that has called `hold`. */
  readonly pid: number | undefined
}

const HOLD_MODES = ['slots', 'shared'] as const
const MODES = [...HOLD_MODES, 'once', 'every', 'lead'] as const
const LARGEST = 2 ** 31 - 1

export function parseRunArgs(parsed: ParsedArgs): RunArgs {
  const { values } = parsed
  const { name, command } = nameAndCommand(parsed)
  const mode = modeOf(values, MODES)
  if (values.keep !== undefined && !values.once) throw new UsageError('--keep has no effect without --once')
  const everyMs = time(values, 'every')
  if (everyMs === 0) throw new UsageError('--every must be longer than 0s')
  return {
    ...readClaim(name, values),
    command,
    mode: mode === 'every' ? 'once' : mode,
    keepMs: time(values, 'keep') ?? 0,
    everyMs,
  }
}

export function parseHoldArgs({ values, positionals }: ParsedArgs): HoldArgs {
  const [name, ...more] = positionals
  if (name === undefined || more.length > 0)
    throw new UsageError('hold needs one name, and no command: halocksmith hold NAME || exit. With a command, it is halocksmith run')
  return { ...readClaim(name, values), mode: modeOf(values, HOLD_MODES), pid: wholeNumber(values, 'pid', 1, LARGEST) }
}

function nameAndCommand({ values, positionals, rest }: ParsedArgs): { name: string; command: readonly string[] } {
  if (typeof values.command === 'string') {
    const [name, ...more] = [...positionals, ...(rest ?? [])]
    if (more.length > 0) throw new UsageError('choose one of --command and a command behind --')
    return { name: needed(name), command: [process.env.SHELL || '/bin/sh', '-c', values.command] }
  }
  // A name that begins with a dash stands behind `--` too: `run -- -name -- COMMAND`.
  if (positionals.length === 0 && rest?.[1] === '--') return nameAndCommand({ values, positionals: rest.slice(0, 1), rest: rest.slice(2) })
  const [name, ...more] = positionals
  if (rest === undefined || more.length > 0) {
    const command = [...more, ...(rest ?? [])].map(quoteShellWord).join(' ') || 'COMMAND'
    throw new UsageError(`write -- before the command: halocksmith run ${quoteLockName(needed(name))} -- ${command}`)
  }
  if (rest.length === 0 || rest[0] === '') throw new UsageError('there is no command behind --')
  return { name: needed(name), command: rest }
}

function needed(name: string | undefined): string {
  if (name === undefined) throw new UsageError('run needs the name of a lock: halocksmith run NAME -- COMMAND')
  return name
}

function modeOf<M extends (typeof MODES)[number]>(values: ParsedArgs['values'], known: readonly M[]): M | 'alone' {
  const chosen = known.filter((option) => values[option] !== undefined)
  // `--exclusive` contradicts only these two: all other modes are exclusive anyway.
  const isContrary = values.exclusive && (values.slots ?? values.shared) !== undefined
  const names = isContrary ? [...chosen, 'exclusive'] : chosen
  if (names.length > 1) throw new UsageError(`choose one of ${names.map((name) => `--${name}`).join(' and ')}`)
  return chosen[0] ?? 'alone'
}

function readClaim(name: string, values: ParsedArgs['values']): LockArgs {
  if (values.wait !== undefined && values['no-wait']) throw new UsageError('choose one of --wait and --no-wait')
  return {
    name: requireNonEmptyName(name),
    slots: wholeNumber(values, 'slots', 1, LARGEST) ?? 1,
    ttlMs: time(values, 'ttl'),
    // Rounded up to whole seconds, because the guardian's shell knows no others.
    graceMs: Math.ceil((time(values, 'grace') ?? 10_000) / 1_000) * 1_000,
    busyCode: wholeNumber(values, 'conflict-exit-code', 0, 255) ?? EXIT.busy,
    waitMs: values['no-wait'] ? 0 : time(values, 'wait'),
  }
}

function time(values: ParsedArgs['values'], option: string): number | undefined {
  const text = values[option]
  return typeof text === 'string' ? parseDuration(option, text) : undefined
}

function wholeNumber(values: ParsedArgs['values'], option: string, least: number, most: number): number | undefined {
  const text = values[option]
  if (typeof text !== 'string') return undefined
  if (/^\d+$/.test(text) && Number(text) >= least && Number(text) <= most) return Number(text)
  throw new UsageError(`--${option} must be a whole number from ${least} to ${most}, and not ${JSON.stringify(text)}`)
}
