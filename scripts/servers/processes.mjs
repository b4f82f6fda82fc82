// @ts-check
/** Reads the state of a process from the operating system. */
import { readFileSync } from 'node:fs'

/**
 * `gone` includes zombies. Without `/proc`, a stopped process is reported as running.
 *
 * @param {number} pid
 * @returns {'running' | 'stopped' | 'gone'}
 */
export function processState(pid) {
  try {
    process.kill(pid, 0)
  } catch (error) {
    // EPERM means that the process exists and belongs to another user.
    if (/** @type {NodeJS.ErrnoException} */ (error).code === 'ESRCH') return 'gone'
  }
  try {
    // The command name in parentheses may itself contain spaces and parentheses.
    const state = /^\d+ \(.*\) (\w) /s.exec(readFileSync(`/proc/${pid}/stat`, 'utf8'))?.[1] ?? ''
    return 'ZX'.includes(state) ? 'gone' : 'Tt'.includes(state) ? 'stopped' : 'running'
  } catch {
    return process.platform === 'linux' ? 'gone' : 'running'
  }
}
