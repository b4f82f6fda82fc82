/**
 * Input and output without the streams of Node.js. If one of them is a pipe, Node.js makes it non-blocking, for the command as well. The
 * command's reads and writes would then fail instead of waiting.
 */

import { writeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { escapeMultiline } from './table.js'

export const isTerminal = (file: number): boolean => isatty(file)

/** What a table has to fit into. */
export interface TerminalInfo {
  readonly isTTY: boolean
  readonly columns: number
}

/** The standard output. Pipes take lines of any length. So does a terminal that does not know its size. */
export function getTerminalInfo(): TerminalInfo {
  const isTTY = isTerminal(1)
  return { isTTY, columns: (isTTY && process.stdout.columns) || Number.POSITIVE_INFINITY }
}

/** Prints to the standard output. A reader that has enough, such as `head`, may have closed it. */
export function print(text: string, end = '\n'): void {
  try {
    write(1, text + end)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPIPE') throw error
  }
}

/** Prints a message for people, to the standard error. */
export function printMessage(text: string): void {
  try {
    write(2, `halocksmith: ${escapeMultiline(text)}\n`)
  } catch {
    // Nobody is left who could be told.
  }
}

function write(file: number, text: string): void {
  let rest = Buffer.from(text)
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(file, rest))
    } catch (error) {
      // Another process may have made the output non-blocking. So try again.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error
      sleepSync()
    }
  }
}

/** Blocks this thread for a moment. */
export function sleepSync(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
}
