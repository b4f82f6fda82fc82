import { constants } from 'node:os'
import { EXIT } from './exit-codes.js'

/** How a command of `halocksmith` has ended, and what to print. */
export interface CliResult {
  readonly code: number
  /** The signal by which this process has to end, too. */
  readonly signal?: NodeJS.Signals | undefined
  /** For the standard output. */
  readonly output?: string
  /** For people, on the standard error. */
  readonly message?: string
}

/** The outcome of what a signal has ended, with the exit code that shells use. */
export const createSignalResult = (signal: NodeJS.Signals): { code: number; signal: NodeJS.Signals } => ({
  code: EXIT.signalBase + constants.signals[signal],
  signal,
})
