/** The table of CLI subcommands: usage, options and help text. Each implementation is loaded on demand. */

import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { type OptionSpec, type OptionSpecs, type ParsedArgs, STORE_OPTIONS } from './args/options.js'
import { findClosestMatch, UsageError } from './args/usage.js'
import type { CliResult } from './output/cli-result.js'

export interface CommandSpec {
  readonly usage: string
  readonly help: string
  readonly options: OptionSpecs
  readonly load: () => Promise<CommandHandler>
}

/** The implementation of a subcommand. */
export interface CommandHandler {
  /** Validates the arguments before the store is contacted. @throws UsageError */
  validate(parsed: ParsedArgs): unknown
  execute(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult>
}

const JSON_OUTPUT: OptionSpec = { type: 'boolean', help: 'print JSON, for programs' }

/** Options for acquiring a lock. The aliases are those of flock(1). */
const ACQUIRE_OPTIONS: OptionSpecs = {
  wait: { type: 'string', aliases: ['w', 'timeout'], valueName: 'TIME', help: 'wait at most so long (default: no limit)' },
  'no-wait': { type: 'boolean', aliases: ['n', 'nb', 'nonblock'], help: 'do not wait' },
  'conflict-exit-code': { type: 'string', aliases: ['E'], valueName: 'N', help: 'the exit code if the lock is busy (default 1)' },
  shared: { type: 'boolean', aliases: ['s'], help: 'share the lock with all who say --shared' },
  // A no-op, accepted for compatibility with flock(1): locks are exclusive by default.
  exclusive: { type: 'boolean', aliases: ['x', 'e'] },
  slots: { type: 'string', valueName: 'N', help: 'let N hold it at a time, if all say so' },
  verbose: { type: 'boolean' },
}
const LEASE_OPTIONS: OptionSpecs = {
  ttl: { type: 'string', valueName: 'TIME', help: 'go on so long without a renewal (default 30s)' },
  grace: { type: 'string', valueName: 'TIME', help: 'time to end before a loss (default 10s)' },
}

export const COMMANDS: Readonly<Record<string, CommandSpec>> = {
  run: {
    usage: 'run [options] NAME -- COMMAND …',
    help: 'run a command under a lock',
    options: {
      ...ACQUIRE_OPTIONS,
      command: { type: 'string', aliases: ['c'], valueName: 'TEXT', help: 'let a shell run this, in place of -- COMMAND …' },
      once: { type: 'boolean', help: 'skip it if it runs elsewhere, or did in --keep' },
      every: { type: 'string', valueName: 'TIME', help: 'run it once in so long, on one machine that can' },
      keep: { type: 'string', valueName: 'TIME', help: 'with --once: count a success so long' },
      lead: { type: 'boolean', help: 'after a loss, wait for the lock and start again' },
      ...LEASE_OPTIONS,
    },
    load: async () => {
      const [{ parseRunArgs }, { runCommand }] = await Promise.all([import('./args/run-args.js'), import('./commands/run.js')])
      return { validate: parseRunArgs, execute: runCommand }
    },
  },
  hold: {
    usage: 'hold [options] NAME',
    help: 'lock until the script that calls it ends',
    options: {
      ...ACQUIRE_OPTIONS,
      pid: { type: 'string', valueName: 'N', help: 'until this process ends' },
      ...LEASE_OPTIONS,
    },
    load: async () => {
      const [{ parseHoldArgs }, { holdCommand }] = await Promise.all([import('./args/run-args.js'), import('./commands/hold.js')])
      return withRestAsPositionals({ validate: parseHoldArgs, execute: holdCommand })
    },
  },
  ls: {
    usage: 'ls [PREFIX]',
    help: 'list locks, their holders and waiters',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validatePrefixArg, listCommand } = await import('./commands/list.js')
      return withRestAsPositionals({ validate: validatePrefixArg, execute: listCommand })
    },
  },
  show: {
    usage: 'show NAME',
    help: 'show the holders and waiters of one lock',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validateNameArg, showCommand } = await import('./commands/list.js')
      return withRestAsPositionals({ validate: validateNameArg, execute: showCommand })
    },
  },
  top: {
    usage: 'top [PREFIX]',
    help: 'the same as ls, live, most waiters first',
    options: {},
    load: async () => {
      const [{ validatePrefixArg }, { topCommand }] = await Promise.all([import('./commands/list.js'), import('./commands/top.js')])
      return withRestAsPositionals({ validate: validatePrefixArg, execute: topCommand })
    },
  },
  dashboard: {
    usage: 'dashboard',
    help: 'serve a live page of holders and waiters',
    options: {
      port: { type: 'string', valueName: 'N', help: 'its port (default 7420; 0: any that is free)' },
      host: { type: 'string', valueName: 'ADDRESS', help: 'listen there; others need a token' },
      'allow-host': { type: 'string', valueName: 'A,B,…', help: 'more names by which browsers reach it' },
      'allow-release': { type: 'boolean', help: 'let the page release locks by force' },
    },
    load: async () => {
      const { validateDashboardArgs, dashboardCommand } = await import('./commands/dashboard.js')
      return { validate: validateDashboardArgs, execute: dashboardCommand }
    },
  },
  release: {
    usage: 'release NAME',
    help: 'take a lock from its holders, after asking',
    options: {
      holder: { type: 'string', valueName: 'WHO', help: 'from one alone: its token, process id or label' },
      yes: { type: 'boolean', help: 'do not ask' },
    },
    load: async () => {
      const { validateReleaseArgs, releaseCommand } = await import('./commands/release.js')
      return withRestAsPositionals({ validate: validateReleaseArgs, execute: releaseCommand })
    },
  },
  doctor: {
    usage: 'doctor',
    help: 'look for what is wrong where the locks are',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validateDoctorArgs, doctorCommand } = await import('./commands/doctor/doctor.js')
      return { validate: validateDoctorArgs, execute: doctorCommand }
    },
  },
}

/** Called by the shell completion scripts. Not enumerable, so that help and suggestions omit it. */
Object.defineProperty(COMMANDS, '__names', {
  value: {
    usage: '__names SHELL',
    help: 'print names that fit what is being typed',
    options: {},
    load: async () => {
      const { completeNames } = await import('./completion/complete-names.js')
      return {
        validate: () => {},
        execute: (_, parsed) =>
          completeNames(parsed, (command) => (Object.hasOwn(COMMANDS, command) ? getCommandOptions(command) : undefined)),
      }
    },
  } satisfies CommandSpec,
})

/** @throws UsageError if the subcommand is unknown */
export function getCommand(name: string): CommandSpec {
  if (Object.hasOwn(COMMANDS, name)) return COMMANDS[name] as CommandSpec
  const suggestion = findClosestMatch(name, Object.keys(COMMANDS))
  const hint = suggestion === undefined ? 'halocksmith --help lists them' : `did you mean ${suggestion}?`
  throw new UsageError(`there is no command ${name}: ${hint}`)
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
