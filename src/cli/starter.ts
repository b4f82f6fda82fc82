/** Starts commands, each from a thread of its own: `command-thread.ts` says why. */

import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import type { Order, Report } from './command-thread.js'

/** How a command has ended, or why it could not be started. Of a real-time signal only the number is known. */
export type Ending = Exclude<Report, Beginning>
/** The command's process id, and when it began. */
export type Beginning = Extract<Report, { pid: number }>

/** A command that was started, or could not be. */
export interface Started {
  /** Resolves when the command has begun. To undefined: it could not be started. */
  readonly begun: Promise<Beginning | undefined>
  readonly ended: Promise<Ending>
}

/** The thread for the next command. Undefined: there is none yet. */
let thread: Worker | undefined

/** Starts the thread for the next command. Call this before the lock is granted, because a thread takes a moment to begin. */
export function prepare(): Worker {
  if (thread !== undefined) return thread
  // Counts the child processes that have ended. The thread waits until this changes.
  const ended = new Int32Array(new SharedArrayBuffer(4))
  const count = () => {
    Atomics.add(ended, 0, 1)
    Atomics.notify(ended, 0)
  }
  process.on('SIGCHLD', count)
  thread = new Worker(join(__dirname, '../cli/command-thread.js'), {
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

export function start(order: Order): Started {
  const worker = prepare()
  thread = undefined
  worker.ref()
  let begin = (_?: Beginning): void => {}
  const begun = new Promise<Beginning | undefined>((resolve) => {
    begin = resolve
  })
  const ended = new Promise<Ending>((resolve) => {
    const end = (ending: Ending) => {
      worker.off('message', hear).off('error', fail).unref()
      begin()
      resolve(ending)
    }
    const fail = (failure: Error) => end({ failure })
    const hear = (report: Report) => ('pid' in report ? begin(report) : end(report))
    worker.on('message', hear).on('error', fail)
  })
  worker.postMessage(order)
  return { begun, ended }
}
