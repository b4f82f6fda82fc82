/** How this process ends when a signal asks it to, or has ended its command. */

import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { setTimeout } from '../../util/time/native-timers.js'
import { createSignalResult } from '../output/cli-result.js'
import { SPAWN_SYNC_TIMEOUT_MS } from '../process/proc.js'
import { FORWARDED_SIGNALS } from './probe.js'

/**
 * Signals that end this process while no command runs. The others of {@link FORWARDED_SIGNALS} mean something to a command only, and are
 * ignored. Without a handler, SIGUSR1 would make Node.js open a port for debuggers.
 */
const TO_LEAVE: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT']

/** Signals by which the kernel ends a process with a core dump. */
const DUMPING: readonly NodeJS.Signals[] = [
  'SIGQUIT',
  'SIGILL',
  'SIGTRAP',
  'SIGABRT',
  'SIGBUS',
  'SIGFPE',
  'SIGSEGV',
  'SIGXCPU',
  'SIGXFSZ',
  'SIGSYS',
]

let leavingBy: NodeJS.Signals | undefined
let close = async (): Promise<void> => {}

/** The signal by which this process is about to end: nothing may be started any more. Undefined: there is none. */
export const getShutdownSignal = (): NodeJS.Signals | undefined => leavingBy

/**
 * Ends this process at a signal. First `closing` takes waiting claims out of the queue; a second signal ends the process at once. While a
 * command runs, signals are for the command. Returns the function that ends all this.
 */
export function installShutdownHandlers(closing: () => Promise<void>): () => void {
  close = closing
  const handlers = FORWARDED_SIGNALS.map((signal) => {
    const handler = () => {
      if (process.listenerCount(signal) > 1 || !TO_LEAVE.includes(signal)) return
      if (leavingBy === undefined) shutDown(signal)
      else exitWithSignal(signal)
    }
    process.on(signal, handler)
    return () => void process.off(signal, handler)
  })
  return () => {
    for (const off of handlers) off()
  }
}

export function shutDown(signal: NodeJS.Signals): void {
  leavingBy = signal
  void close().finally(() => exitWithSignal(signal))
}

/** Ends this process by a signal, so that its caller sees what has ended the command. */
export function exitWithSignal(signal: NodeJS.Signals): void {
  process.exitCode = createSignalResult(signal).code
  // A core dump of this process would take the place of the command's.
  if (DUMPING.includes(signal) && !isWithoutDump()) process.exit()
  process.removeAllListeners(signal)
  process.kill(process.pid, signal)
  // The first process of a container survives its own signals.
  setTimeout(() => process.exit(), 100)
}

/** Makes sure that the kernel writes no core dump of this process, if that is possible. False: there may be one. */
function isWithoutDump(): boolean {
  if (process.platform !== 'linux')
    return spawnSync('/bin/sh', ['-c', 'ulimit -c'], { encoding: 'utf8', timeout: SPAWN_SYNC_TIMEOUT_MS }).stdout === '0\n'
  try {
    const limit = /^Max core file size +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
    if (limit === '0' && !readFileSync('/proc/sys/kernel/core_pattern', 'utf8').startsWith('|')) return true
  } catch {
    return false
  }
  // With a limit of 1 byte there is no dump. A limit of 0 is not enough if dumps go to a program. Node.js can't set limits.
  return spawnSync('prlimit', [`--pid=${process.pid}`, '--core=1:'], { stdio: 'ignore', timeout: SPAWN_SYNC_TIMEOUT_MS }).status === 0
}
