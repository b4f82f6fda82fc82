/**
 * The thread that starts a command, and ends with it.
 *
 * Why a thread? Node.js reports success if a real-time signal has ended a command, because it has no names for these signals. The kernel
 * tells the truth, but only until somebody has collected the exit status, and Node.js does that as soon as it can. This thread is blocked
 * until we have looked, so here it can't be too early.
 */

import { type SpawnOptions, spawn } from 'node:child_process'
import { parentPort, workerData } from 'node:worker_threads'
import { crossThreadMs } from '../../util/time/native-timers.js'
import { getExitSignalNumber } from './proc.js'

/** What to start. */
export interface SpawnRequest {
  readonly command: readonly string[]
  readonly options: Pick<SpawnOptions, 'stdio' | 'env'>
}

/** What the thread reports: the command has begun, with the time by `processMs`; it has ended; or it could not be started. */
export type CommandThreadReport =
  | { readonly pid: number; readonly spawnedAtMs: number }
  | { readonly code: number | null; readonly signal: NodeJS.Signals | null; readonly signalNumber: number }
  | { readonly failure: NodeJS.ErrnoException }

/** How often to look whether the command has ended, even if nothing says so. */
const LOOK_EVERY_MS = 1_000

const report = (what: CommandThreadReport): void => parentPort?.postMessage(what)
const fail = ({ code, errno, message }: NodeJS.ErrnoException): void =>
  report({ failure: { name: '', code, errno, message } as NodeJS.ErrnoException })

parentPort?.once('message', ({ command: [file = '', ...args], options }: SpawnRequest) => {
  try {
    const begunMs = crossThreadMs()
    const child = spawn(file, args, options)
    let signalNumber = 0
    child.once('error', fail)
    child.once('exit', (code, signal) => report({ code, signal, signalNumber }))
    if (child.pid === undefined) return
    report({ pid: child.pid, spawnedAtMs: begunMs })
    signalNumber = endOf(child.pid)
  } catch (error) {
    // Some errors are thrown and not emitted, for example when there are too many arguments.
    fail(error as Error)
  }
})

/**
 * Blocks until the process has ended, and returns the number of the signal that ended it. 0: there was none. Without `/proc`, it returns 0
 * at once.
 */
function endOf(pid: number): number {
  const { ended } = workerData as { ended: Int32Array }
  for (;;) {
    const seen = Atomics.load(ended, 0)
    const signalNumber = getExitSignalNumber(pid)
    if (signalNumber !== undefined) return signalNumber
    Atomics.wait(ended, 0, seen, LOOK_EVERY_MS)
  }
}
