/** The table of CLI subcommands: usage, options and help text. Each implementation is loaded on demand. */

import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { type OptionSpec, type OptionSpecs, type ParsedArgs, STORE_OPTIONS } from './args/options.js'
import { findClosestMatch, formatUnknownWord, UsageError } from './args/usage.js'
import type { CliResult } from './output/cli-result.js'

export interface CommandSpec {
  readonly usage: string
  readonly help: string
  readonly options: OptionSpecs
  readonly load: () => Promise<CommandHandler>
}

export interface CommandHandler {
  /** Validates the arguments before the store is contacted. @throws UsageError */
  validate(parsed: ParsedArgs): unknown
  execute(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult>
}

const JSON_OUTPUT: OptionSpec = { type: 'boolean', help: 'print JSON' }
const SKIP_CONFIRMATION: OptionSpec = { type: 'boolean', help: 'do not prompt for confirmation' }

/** Options for acquiring a lock. The aliases are those of flock(1). */
const ACQUIRE_OPTIONS: OptionSpecs = {
  wait: { type: 'string', aliases: ['w', 'timeout'], valueName: 'TIME', help: 'maximum time to wait (default: no limit)' },
  'no-wait': { type: 'boolean', aliases: ['n', 'nb', 'nonblock'], help: 'fail immediately if the lock is busy' },
  'conflict-exit-code': { type: 'string', aliases: ['E'], valueName: 'N', help: 'exit code if the lock is busy (default: 1)' },
  shared: { type: 'boolean', aliases: ['s'], help: 'acquire a shared (read) lock' },
  // A no-op, accepted for compatibility with flock(1): locks are exclusive by default.
  exclusive: { type: 'boolean', aliases: ['x', 'e'] },
  slots: { type: 'string', valueName: 'N', help: 'allow up to N concurrent holders (semaphore)' },
  verbose: { type: 'boolean', help: 'print the wait time, or why the job is skipped' },
}
const GRACE_PERIOD: OptionSpec = { type: 'string', valueName: 'TIME', help: 'pause after the store loses locks (default: 30s)' }
const LEASE_OPTIONS: OptionSpecs = {
  ttl: { type: 'string', valueName: 'TIME', help: 'time to keep running without renewal (default: 30s)' },
  grace: { type: 'string', valueName: 'TIME', help: 'time between SIGTERM and SIGKILL (default: 10s)' },
  'grace-period': GRACE_PERIOD,
}

export const COMMANDS: Readonly<Record<string, CommandSpec>> = {
  run: {
    usage: 'run [options] NAME -- COMMAND …',
    help: 'run a command while holding a lock',
    options: {
      ...ACQUIRE_OPTIONS,
      command: { type: 'string', aliases: ['c'], valueName: 'STRING', help: 'run STRING in a shell instead of COMMAND' },
      once: { type: 'boolean', help: 'skip the command if it is already running' },
      every: { type: 'string', valueName: 'TIME', help: 'run at most once per interval across all hosts' },
      keep: { type: 'string', valueName: 'TIME', help: 'with --once, also skip for TIME after a success' },
      lead: { type: 'boolean', help: 'if the lock is lost, reacquire it and restart' },
      ...LEASE_OPTIONS,
    },
    load: async () => {
      const [{ parseRunArgs }, { runCommand }] = await Promise.all([import('./args/run-args.js'), import('./commands/run.js')])
      return { validate: parseRunArgs, execute: runCommand }
    },
  },
  hold: {
    usage: 'hold [options] NAME',
    help: 'hold a lock until the calling script exits',
    options: {
      ...ACQUIRE_OPTIONS,
      pid: { type: 'string', valueName: 'N', help: 'hold the lock until process N exits' },
      ...LEASE_OPTIONS,
    },
    load: async () => {
      const [{ parseHoldArgs }, { holdCommand }] = await Promise.all([import('./args/run-args.js'), import('./commands/hold.js')])
      return withRestAsPositionals({ validate: parseHoldArgs, execute: holdCommand })
    },
  },
  ls: {
    usage: 'ls [PREFIX]',
    help: 'list locks and rate limiters',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validatePrefixArg, listCommand } = await import('./commands/list.js')
      return withRestAsPositionals({ validate: validatePrefixArg, execute: listCommand })
    },
  },
  show: {
    usage: 'show NAME',
    help: 'show one lock or rate limiter in detail',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validateNameArg, showCommand } = await import('./commands/list.js')
      return withRestAsPositionals({ validate: validateNameArg, execute: showCommand })
    },
  },
  top: {
    usage: 'top [PREFIX]',
    help: 'show a live view of locks, most waiters first',
    options: {},
    load: async () => {
      const [{ validatePrefixArg }, { topCommand }] = await Promise.all([import('./commands/list.js'), import('./commands/top.js')])
      return withRestAsPositionals({ validate: validatePrefixArg, execute: topCommand })
    },
  },
  dashboard: {
    usage: 'dashboard',
    help: 'serve the web dashboard',
    options: {
      port: { type: 'string', valueName: 'N', help: 'port to listen on (default: 7420; 0 picks a free one)' },
      host: { type: 'string', valueName: 'ADDRESS', help: 'address to bind; needs a token unless it is loopback' },
      'allow-host': { type: 'string', valueName: 'A,B,…', help: 'additional host names to accept in requests' },
      'allow-release': { type: 'boolean', help: 'allow force-releasing locks from the dashboard' },
    },
    load: async () => {
      const { validateDashboardArgs, dashboardCommand } = await import('./commands/dashboard.js')
      return { validate: validateDashboardArgs, execute: dashboardCommand }
    },
  },
  release: {
    usage: 'release NAME',
    help: 'force-release a lock, after confirmation',
    options: {
      holder: { type: 'string', valueName: 'ID', help: 'release only this holder: token, owner, PID or label', suggestedFor: ['owner'] },
      yes: SKIP_CONFIRMATION,
    },
    load: async () => {
      const { validateReleaseArgs, releaseCommand } = await import('./commands/release.js')
      return withRestAsPositionals({ validate: validateReleaseArgs, execute: releaseCommand })
    },
  },
  reset: {
    usage: 'reset NAME',
    help: "free a rate limiter's quota and end its pause",
    options: { yes: SKIP_CONFIRMATION },
    load: async () => {
      const { validateResetArgs, resetCommand } = await import('./commands/release.js')
      return withRestAsPositionals({ validate: validateResetArgs, execute: resetCommand })
    },
  },
  forget: {
    usage: 'forget NAME',
    help: 'clear a cached result, so that its job runs',
    options: {},
    load: async () => {
      const { validateForgetArgs, forgetCommand } = await import('./commands/forget.js')
      return withRestAsPositionals({ validate: validateForgetArgs, execute: forgetCommand })
    },
  },
  doctor: {
    usage: 'doctor',
    help: 'check store connectivity and configuration',
    options: { json: JSON_OUTPUT, 'grace-period': GRACE_PERIOD },
    load: async () => {
      const { validateDoctorArgs, doctorCommand } = await import('./commands/doctor/doctor.js')
      return { validate: validateDoctorArgs, execute: doctorCommand }
    },
  },
}

/** @throws UsageError if the subcommand is unknown */
export function getCommand(name: string): CommandSpec {
  if (Object.hasOwn(COMMANDS, name)) return COMMANDS[name] as CommandSpec
  const suggestion = findClosestMatch(name, Object.keys(COMMANDS))
  const advice = name.startsWith('-') ? 'Write options after the command' : 'Run halocksmith --help for a list of commands'
  const hint = suggestion === undefined ? advice : `Did you mean ${suggestion}?`
  throw new UsageError(`unknown command ${formatUnknownWord(name)}. ${hint}`)
}

export const getCommandOptions = (command: string): OptionSpecs => ({ ...COMMANDS[command]?.options, ...STORE_OPTIONS })

/** Accepts the lock name after `--` too, for names that look like options. */
function withRestAsPositionals({ validate, execute }: CommandHandler): CommandHandler {
  const merge = (parsed: ParsedArgs): ParsedArgs => ({
    ...parsed,
    positionals: [...parsed.positionals, ...(parsed.rest ?? [])],
    rest: undefined,
  })
  return {
    validate: (parsed) => validate(merge(parsed)),
    execute: (locksmith, parsed, options) => execute(locksmith, merge(parsed), options),
  }
}
