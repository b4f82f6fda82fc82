/** The commands as data: how they are called, and what they do. The code of each is loaded when it is used. */

import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { type OptionSpec, type Parsed, SERVER, type Specs } from './options.js'
import type { Outcome } from './outcome.js'

export interface Command {
  readonly usage: string
  readonly help: string
  readonly options: Specs
  readonly load: () => Promise<Work>
}

/** The code of a command. */
export interface Work {
  /** Checks the arguments before a server is asked. @throws UsageError */
  check(parsed: Parsed): unknown
  start(locksmith: Locksmith, parsed: Parsed, options: LocksmithOptions): Promise<Outcome>
}

const JSON_OUTPUT: OptionSpec = { type: 'boolean', help: 'print JSON, for programs' }

/** How to ask for a lock. `also` has the names that `flock` uses. */
const CLAIM: Specs = {
  wait: { type: 'string', also: ['w', 'timeout'], value: 'TIME', help: 'wait at most so long (default: no limit)' },
  'no-wait': { type: 'boolean', also: ['n', 'nb', 'nonblock'], help: 'do not wait' },
  'conflict-exit-code': { type: 'string', also: ['E'], value: 'N', help: 'the exit code if the lock is busy (default 1)' },
  shared: { type: 'boolean', also: ['s'], help: 'share the lock with all who say --shared' },
  // For lines that were written for `flock`: a lock is exclusive anyway.
  exclusive: { type: 'boolean', also: ['x', 'e'] },
  slots: { type: 'string', value: 'N', help: 'let N hold it at a time, if all say so' },
  verbose: { type: 'boolean' },
}
const LEASE: Specs = {
  ttl: { type: 'string', value: 'TIME', help: 'go on so long without a renewal (default 30s)' },
  grace: { type: 'string', value: 'TIME', help: 'time to end before a loss (default 10s)' },
}

export const COMMANDS: Readonly<Record<string, Command>> = {
  run: {
    usage: 'run [options] NAME -- COMMAND …',
    help: 'run a command under a lock',
    options: {
      ...CLAIM,
      command: { type: 'string', also: ['c'], value: 'TEXT', help: 'let a shell run this, in place of -- COMMAND …' },
      once: { type: 'boolean', help: 'skip it if it runs elsewhere, or did in --keep' },
      every: { type: 'string', value: 'TIME', help: 'run it once in so long, on one machine that can' },
      keep: { type: 'string', value: 'TIME', help: 'with --once: count a success so long' },
      lead: { type: 'boolean', help: 'after a loss, wait for the lock and start again' },
      ...LEASE,
    },
    load: async () => {
      const [{ readPlan }, { run }, { verbose }] = await Promise.all([import('./plan.js'), import('./run.js'), import('./verbose.js')])
      return { check: readPlan, start: verbose(run) }
    },
  },
  hold: {
    usage: 'hold [options] NAME',
    help: 'lock until the script that calls it ends',
    options: {
      ...CLAIM,
      pid: { type: 'string', value: 'N', help: 'until this process ends' },
      ...LEASE,
    },
    load: async () => {
      const [{ readHold }, { hold }] = await Promise.all([import('./plan.js'), import('./hold.js')])
      return byName({ check: readHold, start: hold })
    },
  },
  ls: {
    usage: 'ls [PREFIX]',
    help: 'list locks, their holders and waiters',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { checkPrefix, list } = await import('./list.js')
      return byName({ check: checkPrefix, start: list })
    },
  },
  show: {
    usage: 'show NAME',
    help: 'show the holders and waiters of one lock',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { checkName, show } = await import('./list.js')
      return byName({ check: checkName, start: show })
    },
  },
  top: {
    usage: 'top [PREFIX]',
    help: 'the same as ls, live, most waiters first',
    options: {},
    load: async () => {
      const [{ checkPrefix }, { top }] = await Promise.all([import('./list.js'), import('./top.js')])
      return byName({ check: checkPrefix, start: top })
    },
  },
  dashboard: {
    usage: 'dashboard',
    help: 'serve a live page of holders and waiters',
    options: {
      port: { type: 'string', value: 'N', help: 'its port (default 7420; 0: any that is free)' },
      host: { type: 'string', value: 'ADDRESS', help: 'listen there; others need a token' },
      'allow-host': { type: 'string', value: 'A,B,…', help: 'more names by which browsers reach it' },
      'allow-release': { type: 'boolean', help: 'let the page release locks by force' },
    },
    load: async () => {
      const { checkDashboard, dashboard } = await import('./dashboard.js')
      return { check: checkDashboard, start: dashboard }
    },
  },
  release: {
    usage: 'release NAME',
    help: 'take a lock from its holders, after asking',
    options: {
      holder: { type: 'string', value: 'WHO', help: 'from one alone: its token, process id or label' },
      yes: { type: 'boolean', help: 'do not ask' },
    },
    load: async () => {
      const { checkRelease, release } = await import('./release.js')
      return byName({ check: checkRelease, start: release })
    },
  },
  doctor: {
    usage: 'doctor',
    help: 'look for what is wrong where the locks are',
    options: { json: JSON_OUTPUT },
    load: async () => {
      const { checkNothing, doctor } = await import('./doctor/doctor.js')
      return { check: checkNothing, start: doctor }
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
      const { names } = await import('./names.js')
      return {
        check: () => {},
        start: (_, parsed) => names(parsed, (command) => (Object.hasOwn(COMMANDS, command) ? optionsOf(command) : undefined)),
      }
    },
  } satisfies Command,
})

export const optionsOf = (command: string): Specs => ({ ...COMMANDS[command]?.options, ...SERVER })

/** Lets the name of a lock stand behind `--`, because it may look like an option. */
function byName({ check, start }: Work): Work {
  const all = (parsed: Parsed): Parsed => ({ ...parsed, positionals: [...parsed.positionals, ...(parsed.rest ?? [])], rest: undefined })
  return {
    check: (parsed) => check(all(parsed)),
    start: (locksmith, parsed, options) => start(locksmith, all(parsed), options),
  }
}
