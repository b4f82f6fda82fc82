/**
 * Synchronous output that bypasses `process.stdout` and `process.stderr`. Opening those streams on a pipe makes the pipe non-blocking, also
 * for the command that inherits it, whose reads and writes would then fail with EAGAIN.
 */

import { writeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { hasPosixProcesses } from '../../util/platform.js'
import { hidePasswords } from './passwords.js'
import { escapeMultiline } from './table.js'

export const isTerminal = (fd: number): boolean => isatty(fd)

/** The properties of an output stream that determine a table's width and colors. */
export interface TerminalInfo {
  readonly isTTY: boolean
  readonly columns: number
}

/** Describes stdout or stderr. The width is unlimited for pipes, and for terminals that report no size. */
export function getTerminalInfo(stream: 'stdout' | 'stderr' = 'stdout'): TerminalInfo {
  const isTTY = isTerminal(stream === 'stdout' ? 1 : 2)
  return { isTTY, columns: (isTTY && process[stream].columns) || Number.POSITIVE_INFINITY }
}

/** Prints to stdout. Ignores EPIPE, because a reader such as `head` may close the pipe early. */
export function print(text: string, end = '\n'): void {
  try {
    write(1, text + end)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPIPE') throw error
  }
}

/** Prints a diagnostic message to stderr. */
export function printMessage(text: string): void {
  try {
    write(2, `halocksmith: ${escapeMultiline(hidePasswords(text))}\n`)
  } catch {
    // There is nowhere left to report the error.
  }
}

function write(fd: number, text: string): void {
  // A Windows console would decode the bytes in its code page. The streams write UTF-16 to it, and translate color codes.
  if (!hasPosixProcesses() && isTerminal(fd)) return void (fd === 1 ? process.stdout : process.stderr).write(text)
  let rest = Buffer.from(text)
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(fd, rest))
    } catch (error) {
      // Another process may have made the descriptor non-blocking, so retry on EAGAIN.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error
      sleepSync()
    }
  }
}

/** Blocks this thread for 10 ms. */
export function sleepSync(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
}
