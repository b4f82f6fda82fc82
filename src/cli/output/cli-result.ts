import { constants } from 'node:os'
import { EXIT } from './exit-codes.js'

/** The result of a subcommand: how to exit, and what to print. */
export interface CliResult {
  readonly code: number
  /** If set, this process terminates by raising this signal. */
  readonly signal?: NodeJS.Signals | undefined
  /** Written to stdout. */
  readonly output?: string
  /** A diagnostic message, written to stderr. */
  readonly message?: string
}

/** Returns the result for termination by a signal, with the exit code that shells report for it. */
export const createSignalResult = (signal: NodeJS.Signals): { code: number; signal: NodeJS.Signals } => ({
  code: EXIT.signalBase + constants.signals[signal],
  signal,
})
