// @ts-check
/**
 * Keeps processes on one core. Where a cycle is a few tens of microseconds, the system's choice decides more than the code: on one core it
 * takes 45 µs, on two cores, each of which sleeps while the other works, 110 µs or more; and it chooses anew every few seconds.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const CORE = '0'
const ANOTHER_CORE = '1'

/**
 * @param {readonly number[]} pids with all their threads
 * @param {readonly number[]} [others] are to keep out of their way, on another core
 * @returns {Promise<string>} a sentence for the title of the table
 */
export async function keepOnOneCore(pids, others = []) {
  try {
    for (const pid of pids) await keepOn(CORE, pid)
    for (const pid of others) await keepOn(ANOTHER_CORE, pid)
    return 'Client and server on one core.'
  } catch (error) {
    return `Not on one core, so the ratios say little: ${/** @type {Error} */ (error).message.split('\n')[0]}`
  }
}

/**
 * @param {string} core
 * @param {number} pid
 */
function keepOn(core, pid) {
  return promisify(execFile)('taskset', ['--all-tasks', '--cpu-list', '--pid', core, String(pid)])
}
