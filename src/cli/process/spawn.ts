/** Starts commands, each from a thread of its own: `command-thread.ts` says why. */

import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import type { CommandThreadReport, SpawnRequest } from './command-thread.js'

/** How a command has ended, or why it could not be started. Of a real-time signal only the number is known. */
export type ExitReport = Exclude<CommandThreadReport, SpawnReport>
/** The command's process id, and when it began. */
export type SpawnReport = Extract<CommandThreadReport, { pid: number }>

/** A command that was started, or could not be. */
export interface SpawnedCommand {
  /** Resolves when the command has begun. To undefined: it could not be started. */
  readonly spawned: Promise<SpawnReport | undefined>
  readonly exited: Promise<ExitReport>
}

/** The thread for the next command. Undefined: there is none yet. */
let thread: Worker | undefined

/** Starts the thread for the next command. Call this before the lock is granted, because a thread takes a moment to begin. */
export function prestartCommandThread(): Worker {
  if (thread !== undefined) return thread
  // Counts the child processes that have ended. The thread waits until this changes.
  const ended = new Int32Array(new SharedArrayBuffer(4))
  const count = () => {
    Atomics.add(ended, 0, 1)
    Atomics.notify(ended, 0)
  }
  process.on('SIGCHLD', count)
  thread = new Worker(join(__dirname, '../cli/process/command-thread.js'), {
    workerData: { ended },
    // Without NODE_OPTIONS, which may name files that every program of Node.js has to load.
    env: {},
    execArgv: [],
    // The thread prints nothing. By default, Node.js would still open streams for our output, which `terminal.ts` avoids.
    stdout: true,
    stderr: true,
  })
  thread.once('exit', () => process.off('SIGCHLD', count)).unref()
  return thread
}

export function spawnCommand(order: SpawnRequest): SpawnedCommand {
  const worker = prestartCommandThread()
  thread = undefined
  worker.ref()
  let begin = (_?: SpawnReport): void => {}
  const begun = new Promise<SpawnReport | undefined>((resolve) => {
    begin = resolve
  })
  const ended = new Promise<ExitReport>((resolve) => {
    const end = (ending: ExitReport) => {
      worker.off('message', hear).off('error', fail).unref()
      begin()
      resolve(ending)
    }
    const fail = (failure: Error) => end({ failure })
    const hear = (report: CommandThreadReport) => ('pid' in report ? begin(report) : end(report))
    worker.on('message', hear).on('error', fail)
  })
  worker.postMessage(order)
  return { spawned: begun, exited: ended }
}
