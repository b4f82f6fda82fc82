/** The command line: finds the command, runs it, and ends with its code. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createLocksmith } from '../locksmith/locksmith.js'
import { COMMANDS, optionsOf } from './commands.js'
import { EXIT } from './exit-codes.js'
import { endBy, leaveOnSignals, signalToLeave } from './leaving.js'
import { mute, tellWarnings } from './notices.js'
import { parse } from './options.js'
import type { Outcome } from './outcome.js'
import { hideArguments, serverOptions } from './server.js'
import { isTerminal, print, say } from './terminal.js'
import { nearest, UsageError } from './usage.js'

async function main(args: readonly string[]): Promise<Outcome> {
  const [name, ...rest] = args
  if (name === undefined) return { code: EXIT.usage, message: 'there is no command; halocksmith --help lists them' }
  if (['help', '--help', '-h'].includes(name)) return { code: EXIT.done, output: (await import('./help.js')).help(rest[0]) }
  if (['--version', '-v', 'version'].includes(name)) return { code: EXIT.done, output: version() }
  if (name === 'completion') return { code: EXIT.done, output: (await import('./help.js')).completion(rest[0]) }
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined
  if (command === undefined) {
    const meant = nearest(name, Object.keys(COMMANDS))
    throw new UsageError(`there is no command ${name}: ${meant === undefined ? 'halocksmith --help lists them' : `did you mean ${meant}?`}`)
  }
  const end = rest.indexOf('--')
  if ((end === -1 ? rest : rest.slice(0, end)).some((arg) => arg === '--help' || arg === '-h')) {
    return { code: EXIT.done, output: (await import('./help.js')).help(name) }
  }
  hideArguments(args)
  const parsed = parse(rest, optionsOf(name))
  const { check, start } = await command.load()
  check(parsed)
  const options = serverOptions(parsed)
  // Node.js would print the library's warnings too, with the process id.
  process.removeAllListeners('warning')
  // Cron would mail each warning that a job waits.
  if (!process.stderr.isTTY) mute('WAITING')
  // `doctor` turns warnings into findings, with remedies.
  const stop = name === 'doctor' ? undefined : tellWarnings()
  const locksmith = createLocksmith(options)
  const leaveNoMore = leaveOnSignals(() => locksmith.close())
  try {
    const outcome = await start(locksmith, parsed, options)
    return { ...outcome, signal: signalToLeave() ?? outcome.signal }
  } catch (error) {
    // The signal has closed the locksmith, and the error only says so.
    if (signalToLeave() === undefined) throw error
    return { code: EXIT.done, signal: signalToLeave() }
  } finally {
    stop?.()
    await locksmith.close()
    leaveNoMore()
  }
}

function version(): string {
  return (JSON.parse(readFileSync(join(__dirname, '../../package.json'), 'utf8')) as { version: string }).version
}

/** The names that options of the library have on the command line. */
const OPTIONS: Readonly<Record<string, string>> = {
  ttlMs: '--ttl',
  sentinelName: '--sentinel-name',
  limit: '--slots',
  'postgres.table': '--table',
}

function failed(error: unknown): Outcome {
  if (error instanceof UsageError) return { code: EXIT.usage, message: error.message }
  const { code, message, option = '' } = error as { code?: string; message: string; option?: string }
  if (code !== 'LOCK_OPTION') return { code: EXIT.unavailable, message }
  return { code: EXIT.usage, message: `${OPTIONS[option] ?? option}${message.slice(option.length)}` }
}

function finish({ code, signal, output, message }: Outcome): void {
  process.exitCode = code
  try {
    if (output !== undefined) print(output)
  } catch (error) {
    process.exitCode = EXIT.output
    say(`the output can't be written: ${(error as Error).message}`)
  }
  // Cron mails whatever a job prints. So only people at a terminal are told that all is well.
  if (message !== undefined && (code !== EXIT.done || isTerminal(2))) say(message)
  if (signal !== undefined) return endBy(signal)
  // Everything is written and released, so don't wait until connections have closed.
  process.exit()
}

/** Runs the command that the arguments name, and ends the process. */
export function runProgram(args: readonly string[]): Promise<void> {
  return main(args).catch(failed).then(finish)
}
