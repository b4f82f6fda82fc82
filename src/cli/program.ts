/** The CLI's main function: dispatches to a subcommand, prints its result and exits. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createLocksmith } from '../locksmith/locksmith.js'
import { ALL_STORES } from '../store/all-stores.js'
import { parseCommandLine } from './args/options.js'
import { getStoreOptions, hideArguments, renameOption } from './args/store-options.js'
import { UsageError } from './args/usage.js'
import { getCommand, getCommandOptions } from './commands.js'
import { type CliResult, EXIT } from './output/cli-result.js'
import { hidePasswords, protectArguments } from './output/passwords.js'
import { isTerminal, print, printMessage } from './output/terminal.js'
import { muteRoutineWarnings, printWarnings } from './output/warnings.js'
import { exitWithSignal, getShutdownSignal, installShutdownHandlers } from './signals/shutdown.js'

async function main(args: readonly string[]): Promise<CliResult> {
  const [name, ...rest] = args
  if (name === undefined) return { code: EXIT.usage, message: 'missing command. Run halocksmith --help for a list of commands' }
  if (['help', '--help', '-h'].includes(name)) return { code: EXIT.success, output: (await import('./output/help.js')).formatHelp(rest[0]) }
  if (['--version', '-v', 'version'].includes(name)) return { code: EXIT.success, output: readVersion() }
  if (name === 'completion') return { code: EXIT.success, output: (await import('./output/help.js')).getCompletionOutput(rest[0]) }
  // Called by the completion scripts. The line that is being typed selects the store.
  if (name === '__names') return (await import('./completion/complete-names.js')).completeNames(rest[0])
  const command = getCommand(name)
  const separatorIndex = rest.indexOf('--')
  if ((separatorIndex === -1 ? rest : rest.slice(0, separatorIndex)).some((arg) => arg === '--help' || arg === '-h')) {
    return { code: EXIT.success, output: (await import('./output/help.js')).formatHelp(name) }
  }
  hideArguments(args)
  const parsed = parseCommandLine(rest, getCommandOptions(name))
  const { validate, execute } = await command.load()
  // The default listener would print the library's warnings a second time, with the process id.
  process.removeAllListeners('warning')
  if (!process.stderr.isTTY) muteRoutineWarnings()
  // `doctor` reports warnings as findings instead.
  const stopPrintingWarnings = name === 'doctor' ? undefined : printWarnings()
  // Only the first validation of an option emits its warning.
  validate(parsed)
  const options = getStoreOptions(parsed)
  const locksmith = createLocksmith(ALL_STORES, options)
  const removeShutdownHandlers = installShutdownHandlers(() => locksmith.close())
  try {
    const result = await execute(locksmith, parsed, options)
    return { ...result, signal: getShutdownSignal() ?? result.signal }
  } catch (error) {
    // A signal closed the locksmith, and the error is only a consequence of that.
    if (getShutdownSignal() === undefined) throw error
    return { code: EXIT.success, signal: getShutdownSignal() }
  } finally {
    stopPrintingWarnings?.()
    await locksmith.close()
    removeShutdownHandlers()
  }
}

function readVersion(): string {
  return (JSON.parse(readFileSync(join(__dirname, '../../package.json'), 'utf8')) as { version: string }).version
}

/** Maps library option names to CLI flags. */
const FLAG_NAMES: Readonly<Record<string, string>> = {
  ttlMs: '--ttl',
  sentinelName: '--sentinel-name',
  limit: '--slots',
  ...Object.fromEntries(ALL_STORES.providers.flatMap(({ tableOption }) => (tableOption ? [[tableOption.join('.'), '--table']] : []))),
}

function toErrorResult(error: unknown): CliResult {
  if (error instanceof UsageError) return { code: EXIT.usage, message: error.message }
  const { code, message, option = '' } = error as { code?: string; message: string; option?: string }
  if (code !== 'LOCK_OPTION') return { code: EXIT.unavailable, message }
  return { code: EXIT.usage, message: renameOption(message, option, FLAG_NAMES[option] ?? option) }
}

function finish({ code, signal, output, isVerbatim, message }: CliResult): void {
  process.exitCode = code
  try {
    if (output !== undefined) print(isVerbatim ? output : hidePasswords(output))
  } catch (error) {
    process.exitCode = EXIT.ioError
    printMessage(`failed to write to stdout: ${(error as Error).message}`)
  }
  // Cron mails all output of a job, so success messages are printed only to a terminal.
  if (message !== undefined && (code !== EXIT.success || isTerminal(2))) printMessage(message)
  if (signal !== undefined) return exitWithSignal(signal)
  // All output is written and all locks are released: do not wait for connections to close.
  process.exit()
}

/** Runs the subcommand named by the arguments, then exits the process. */
export function runProgram(args: readonly string[]): Promise<void> {
  protectArguments(args)
  return main(args).catch(toErrorResult).then(finish)
}
