/** The exit codes of the command line. docs/cli.md has the same table. */
export const EXIT = {
  success: 0,
  /** The lock was busy for the whole wait, or `release` has released nothing. `--conflict-exit-code` replaces it in the first case. */
  busy: 1,
  /** Wrong usage. This code and those up to `lost` are from `sysexits.h`. */
  usage: 64,
  /** The server can't be reached or refuses, or the folder can't be used. */
  unavailable: 69,
  /** The output can't be written, for example because the disk is full. */
  ioError: 74,
  /** The lock was lost, or would have been, so the command was ended or not started. Trying again may succeed. */
  lost: 75,
  /** The command can't be executed. This code and the next are those of shells. */
  notExecutable: 126,
  notFound: 127,
  /** Added to the number of the signal that ended the command. */
  signalBase: 128,
} as const
