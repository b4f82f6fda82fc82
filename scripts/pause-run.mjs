// @ts-check
// Runs a command and stops its process group for 500 ms about every 1.2 s, to simulate an overloaded machine. This exposes tests that rely
// on timing margins instead of waiting for a condition.
//
//   node scripts/pause-run.mjs <command> [<argument> …]

import { spawn, spawnSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { processState } from './servers/processes.mjs'

const PAUSE_MS = 500
const RUN_MS = 700

const [command = '', ...args] = process.argv.slice(2)
const child = spawn(command, args, { stdio: ['ignore', 'inherit', 'inherit'], detached: true })
child.on('exit', (code) => process.exit(code ?? 1))

/** The processes of the command's group, parents first. */
function groupPids() {
  return spawnSync('pgrep', ['-g', `${child.pid}`], { encoding: 'utf8' })
    .stdout.split('\n')
    .filter(Boolean)
    .map(Number)
}

/**
 * @param {number} pid
 * @param {NodeJS.Signals} signal
 */
function send(pid, signal) {
  try {
    return process.kill(pid, signal)
  } catch {
    // The process has just exited.
    return false
  }
}

// The command is not in the terminal's foreground process group, so forward Ctrl-C.
for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM'])) process.on(signal, () => child.pid && send(-child.pid, signal))

for (;;) {
  // Jitter keeps the pauses from synchronizing with a timer.
  await sleep(RUN_MS * (0.75 + Math.random() / 2))
  // A process that a test has stopped must stay stopped. Its state is read after its parent has been stopped, so it cannot change.
  const pids = groupPids().filter((pid) => processState(pid) === 'running' && send(pid, 'SIGSTOP'))
  await sleep(PAUSE_MS)
  for (const pid of pids.reverse()) send(pid, 'SIGCONT')
}
