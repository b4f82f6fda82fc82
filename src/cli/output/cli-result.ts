/** Exit codes, and the result that every subcommand returns. */

import { constants } from 'node:os'

/** The exit codes of the CLI. Keep them in sync with docs/cli.md. */
export const EXIT = {
  success: 0,
  /** The lock was busy (`--conflict-exit-code` overrides the code in this case), or `release` released nothing. */
  busy: 1,
  /** Invalid usage. The codes from here to `lost` are those of `sysexits.h`. */
  usage: 64,
  /** The store is unreachable, rejected the request, or its directory is unusable. */
  unavailable: 69,
  /** Writing to stdout failed, for example because the disk is full. */
  ioError: 74,
  /** The lock was lost or about to expire, so the command was terminated or not started. A retry may succeed. */
  lost: 75,
  /** The command is not executable. This code and the next follow the shell convention. */
  notExecutable: 126,
  notFound: 127,
  /** Added to the number of the signal that terminated the command. */
  signalBase: 128,
} as const

export interface CliResult {
  readonly code: number
  /** If set, this process terminates by raising this signal. */
  readonly signal?: NodeJS.Signals | undefined
  /** Written to stdout. */
  readonly output?: string
  /** The output is stored data for programs, which need exact names even if those contain a password. */
  readonly isVerbatim?: boolean
  /** A diagnostic message, written to stderr. */
  readonly message?: string
}

/** Returns the result for termination by a signal, with the exit code that shells report for it. */
export const createSignalResult = (signal: NodeJS.Signals): { code: number; signal: NodeJS.Signals } => ({
  code: EXIT.signalBase + constants.signals[signal],
  signal,
})
