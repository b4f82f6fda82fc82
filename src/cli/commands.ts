/** The commands as data: how they are called, and what they do. The code of each is loaded when it is used. */

import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { type OptionSpec, type OptionSpecs, type ParsedArgs, STORE_OPTIONS } from './args/options.js'
import type { CliResult } from './output/cli-result.js'

export interface CommandSpec {
  readonly usage: string
  readonly help: string
  readonly options: OptionSpecs
  readonly load: () => Promise<CommandHandler>
}

/** The code of a command. */
export interface CommandHandler {
  /** Checks the arguments before a server is asked. @throws UsageError */
  validate(parsed: ParsedArgs): unknown
  execute(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult>
}

const JSON_OUTPUT: OptionSpec = { type: 'boolean', help: 'print JSON, for programs' }

/** How to ask for a lock. `also` has the names that `flock` uses. */
const CLAIM: OptionSpecs = {
  wait: { type: 'string', aliases: ['w', 'timeout'], valueName: 'TIME', help: 'wait at most so long (default: no limit)' },
  'no-wait': { type: 'boolean', aliases: ['n', 'nb', 'nonblock'], help: 'do not wait' },
  'conflict-exit-code': { type: 'string', aliases: ['E'], valueName: 'N', help: 'the exit code if the lock is busy (default 1)' },
  shared: { type: 'boolean', aliases: ['s'], help: 'share the lock with all who say --shared' },
  // For lines that were written for `flock`: a lock is exclusive anyway.
  exclusive: { type: 'boolean', aliases: ['x', 'e'] },
  slots: { type: 'string', valueName: 'N', help: 'let N hold it at a time, if all say so' },
  verbose: { type: 'boolean' },
}
const LEASE: OptionSpecs = {
  ttl: { type: 'string', valueName: 'TIME', help: 'go on so long without a renewal (default 30s)' },
  grace: { type: 'string', valueName: 'TIME', help: 'time to end before a loss (default 10s)' },
}

export const COMMANDS: Readonly<Record<string, CommandSpec>> = {
  run: {
    usage: 'run [options] NAME -- COMMAND …',
    help: 'run a command under a lock',
    options: {
      ...CLAIM,
      command: { type: 'string', aliases: ['c'], valueName: 'TEXT', help: 'let a shell run this, in place of -- COMMAND …' },
      once: { type: 'boolean', help: 'skip it if it runs elsewhere, or did in --keep' },
      every: { type: 'string', valueName: 'TIME', help: 'run it once in so long, on one machine that can' },
      keep: { type: 'string', valueName: 'TIME', help: 'with --once: count a success so long' },
      lead: { type: 'boolean', help: 'after a loss, wait for the lock and start again' },
      ...LEASE,
    },
    load: async () => {
      const [{ parseRunArgs: readPlan }, { runCommand: run }, { withVerboseOutput: verbose }] = await Promise.all([
        import('./args/run-args.js'),
        import('./commands/run.js'),
        import('./output/verbose.js'),
      ])
      return { validate: readPlan, execute: verbose(run) }
    },
  },
  hold: {
    usage: 'hold [options] NAME',
    help: 'lock until the script that calls it ends',
    options: {
      ...CLAIM,
      pid: { type: 'string', valueName: 'N', help: 'until this process ends' },
      ...LEASE,
    },
    load: async () => {
      const [{ parseHoldArgs: readHold }, { holdCommand: hold }] = await Promise.all([
        import('./args/run-args.js'),
        import('./commands/hold.js'),
      ])
      return byName({ validate: readHold, execute: hold })
    },
  },
  ls: {
    usage: 'ls [PREFIX]',
    help: 'list locks, their holders and waiters',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validatePrefixArg: checkPrefix, listCommand: list } = await import('./commands/list.js')
      return byName({ validate: checkPrefix, execute: list })
    },
  },
  show: {
    usage: 'show NAME',
    help: 'show the holders and waiters of one lock',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validateNameArg: checkName, showCommand: show } = await import('./commands/list.js')
      return byName({ validate: checkName, execute: show })
    },
  },
  top: {
    usage: 'top [PREFIX]',
    help: 'the same as ls, live, most waiters first',
    options: {},
    load: async () => {
      const [{ validatePrefixArg: checkPrefix }, { topCommand: top }] = await Promise.all([
        import('./commands/list.js'),
        import('./commands/top.js'),
      ])
      return byName({ validate: checkPrefix, execute: top })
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
      const { validateDashboardArgs: checkDashboard, dashboardCommand: dashboard } = await import('./commands/dashboard.js')
      return { validate: checkDashboard, execute: dashboard }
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
      const { validateReleaseArgs: checkRelease, releaseCommand: release } = await import('./commands/release.js')
      return byName({ validate: checkRelease, execute: release })
    },
  },
  doctor: {
    usage: 'doctor',
    help: 'look for what is wrong where the locks are',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { validateDoctorArgs: checkNothing, doctorCommand: doctor } = await import('./commands/doctor/doctor.js')
      return { validate: checkNothing, execute: doctor }
    },
  },
}

/** For the scripts that complete names. Not enumerable, so that help and suggestions leave it out. */
Object.defineProperty(COMMANDS, '__names', {
  value: {
    usage: '__names SHELL',
    help: 'print names that fit what is being typed',
    options: {},
    load: async () => {
      const { completeNames: names } = await import('./completion/complete-names.js')
      return {
        validate: () => {},
        execute: (_, parsed) => names(parsed, (command) => (Object.hasOwn(COMMANDS, command) ? getCommandOptions(command) : undefined)),
      }
    },
  } satisfies CommandSpec,
})

export const getCommandOptions = (command: string): OptionSpecs => ({ ...COMMANDS[command]?.options, ...STORE_OPTIONS })

/** Lets the name of a lock stand behind `--`, because it may look like an option. */
function byName({ validate: check, execute: start }: CommandHandler): CommandHandler {
  const all = (parsed: ParsedArgs): ParsedArgs => ({
    ...parsed,
    positionals: [...parsed.positionals, ...(parsed.rest ?? [])],
    rest: undefined,
  })
  return {
    validate: (parsed) => check(all(parsed)),
    execute: (locksmith, parsed, options) => start(locksmith, all(parsed), options),
  }
}
