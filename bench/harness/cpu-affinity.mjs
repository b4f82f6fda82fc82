// @ts-check
/**
 * Pins processes to one core. When a cycle takes tens of microseconds, scheduling matters more than the code: a cycle takes 45 µs on one
 * core, and 110 µs or more on two cores that each sleep while the other works. The scheduler changes the placement every few seconds.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const CORE = '0'
const OTHER_CORE = '1'

/**
 * @param {readonly number[]} pids pinned with all their threads
 * @param {readonly number[]} [otherPids] pinned to a different core
 * @returns {Promise<string>} a sentence for the table's title
 */
export async function pinToOneCore(pids, otherPids = []) {
  try {
    for (const pid of pids) await pin(CORE, pid)
    for (const pid of otherPids) await pin(OTHER_CORE, pid)
    return 'Client and server pinned to one core.'
  } catch (error) {
    return `Pinning to one core failed, so the ratios are unreliable: ${/** @type {Error} */ (error).message.split('\n')[0]}`
  }
}

/**
 * @param {string} core
 * @param {number} pid
 */
function pin(core, pid) {
  return promisify(execFile)('taskset', ['--all-tasks', '--cpu-list', '--pid', core, String(pid)])
}
