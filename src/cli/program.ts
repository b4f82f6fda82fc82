/** The command line: finds the command, runs it, and ends with its code. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createLocksmith } from '../locksmith/locksmith.js'
import { parseCommandLine } from './args/options.js'
import { getStoreOptions, hideArguments } from './args/store-options.js'
import { findClosestMatch, UsageError } from './args/usage.js'
import { COMMANDS, getCommandOptions } from './commands.js'
import type { CliResult } from './output/cli-result.js'
import { EXIT } from './output/exit-codes.js'
import { isTerminal, print, printMessage } from './output/terminal.js'
import { muteWarning, printWarnings } from './output/warnings.js'
import { exitWithSignal, getShutdownSignal, installShutdownHandlers } from './signals/shutdown.js'

async function main(args: readonly string[]): Promise<CliResult> {
  const [name, ...rest] = args
  if (name === undefined) return { code: EXIT.usage, message: 'there is no command; halocksmith --help lists them' }
  if (['help', '--help', '-h'].includes(name)) return { code: EXIT.success, output: (await import('./output/help.js')).formatHelp(rest[0]) }
  if (['--version', '-v', 'version'].includes(name)) return { code: EXIT.success, output: version() }
  if (name === 'completion') return { code: EXIT.success, output: (await import('./output/help.js')).getCompletionOutput(rest[0]) }
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined
  if (command === undefined) {
    const meant = findClosestMatch(name, Object.keys(COMMANDS))
    throw new UsageError(`there is no command ${name}: ${meant === undefined ? 'halocksmith --help lists them' : `did you mean ${meant}?`}`)
  }
  const end = rest.indexOf('--')
  if ((end === -1 ? rest : rest.slice(0, end)).some((arg) => arg === '--help' || arg === '-h')) {
    return { code: EXIT.success, output: (await import('./output/help.js')).formatHelp(name) }
  }
  hideArguments(args)
  const parsed = parseCommandLine(rest, getCommandOptions(name))
  const { validate: check, execute: start } = await command.load()
  check(parsed)
  const options = getStoreOptions(parsed)
  // Node.js would print the library's warnings too, with the process id.
  process.removeAllListeners('warning')
  // Cron would mail each warning that a job waits.
  if (!process.stderr.isTTY) muteWarning('WAITING')
  // `doctor` turns warnings into findings, with remedies.
  const stop = name === 'doctor' ? undefined : printWarnings()
  const locksmith = createLocksmith(options)
  const leaveNoMore = installShutdownHandlers(() => locksmith.close())
  try {
    const outcome = await start(locksmith, parsed, options)
    return { ...outcome, signal: getShutdownSignal() ?? outcome.signal }
  } catch (error) {
    // The signal has closed the locksmith, and the error only says so.
    if (getShutdownSignal() === undefined) throw error
    return { code: EXIT.success, signal: getShutdownSignal() }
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

function failed(error: unknown): CliResult {
  if (error instanceof UsageError) return { code: EXIT.usage, message: error.message }
  const { code, message, option = '' } = error as { code?: string; message: string; option?: string }
  if (code !== 'LOCK_OPTION') return { code: EXIT.unavailable, message }
  return { code: EXIT.usage, message: `${OPTIONS[option] ?? option}${message.slice(option.length)}` }
}

function finish({ code, signal, output, message }: CliResult): void {
  process.exitCode = code
  try {
    if (output !== undefined) print(output)
  } catch (error) {
    process.exitCode = EXIT.ioError
    printMessage(`the output can't be written: ${(error as Error).message}`)
  }
  // Cron mails whatever a job prints. So only people at a terminal are told that all is well.
  if (message !== undefined && (code !== EXIT.success || isTerminal(2))) printMessage(message)
  if (signal !== undefined) return exitWithSignal(signal)
  // Everything is written and released, so don't wait until connections have closed.
  process.exit()
}

/** Runs the command that the arguments name, and ends the process. */
export function runProgram(args: readonly string[]): Promise<void> {
  return main(args).catch(failed).then(finish)
}
