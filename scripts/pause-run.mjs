// @ts-check
// Runs a command and stops its process group for 500 ms about every 1.2 s, as an overloaded machine would. A test that fails then depends
// on a margin of time and not on a condition.
//
//   node scripts/pause-run.mjs <command> [<argument> …]

import { spawn } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'

const PAUSE_MS = 500
const RUN_MS = 700

const [command = '', ...args] = process.argv.slice(2)
const child = spawn(command, args, { stdio: ['ignore', 'inherit', 'inherit'], detached: true })
child.on('exit', (code) => process.exit(code ?? 1))

/** @param {NodeJS.Signals} signal */
function signalGroup(signal) {
  try {
    if (child.pid !== undefined) process.kill(-child.pid, signal)
  } catch {
    // The command has just ended.
  }
}

// The group is not the terminal's, so Ctrl-C does not reach it. A stopped process handles the signal when the loop continues it.
for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM'])) process.on(signal, () => signalGroup(signal))

for (;;) {
  // Varies, so that the pauses do not stay in step with a timer.
  await sleep(RUN_MS * (0.75 + Math.random() / 2))
  signalGroup('SIGSTOP')
  await sleep(PAUSE_MS)
  signalGroup('SIGCONT')
}
