// @ts-check
/** Formats the workers' progress and durations. */

const BAR_WIDTH = 20
/** Each worker's locksmith is named after the worker, and `query()` returns that name as the label. */
const WORKER_LABEL = /^worker (\d+)$/

/**
 * @typedef {object} Snapshot the state of the workers and the lock, as seen by the main process
 * @property {readonly number[]} counts
 * @property {number} increments
 * @property {import('halocksmith').LockInfo[]} held
 * @property {import('halocksmith').LockInfo[]} pending
 * @property {number | undefined} killed the number of the killed worker
 */

/**
 * @param {Snapshot} snapshot
 * @param {import('./screen.mjs').Screen} screen
 * @returns {string[]} one line per worker
 */
export function formatWorkerLines(snapshot, screen) {
  const { counts, increments } = snapshot
  return counts.map((count, index) => {
    const filled = Math.round((count / increments) * BAR_WIDTH)
    const bar = `[${'#'.repeat(filled)}${'.'.repeat(BAR_WIDTH - filled)}]`
    const fraction = `${count}/${increments}`.padStart(`${increments}/${increments}`.length)
    const [status, color] = getStatus(index + 1, snapshot)
    return `  worker ${index + 1}  ${bar}  ${fraction}  ${screen.colorize(status, color)}`.trimEnd()
  })
}

/**
 * @param {Snapshot} snapshot
 * @returns {string} a one-line summary, for output that cannot be redrawn
 */
export function formatProgressLine({ counts, held: [holder], pending, killed }) {
  const isDead = holder !== undefined && getWorkerNumber(holder) === killed
  const heldBy = holder === undefined ? '' : `, lock ${isDead ? 'still held by killed' : 'held by'} ${holder.label}`
  const queue = pending.length === 0 ? '' : `, ${pending.length} waiting`
  return `  progress: ${counts.join(' + ')}${heldBy}${queue}`
}

/**
 * @param {number} ms
 * @returns {string} for example `25 ms` or `1.25 s`
 */
export function formatDuration(ms) {
  return ms < 1_000 ? `${Math.round(ms)} ms` : `${(ms / 1_000).toFixed(2)} s`
}

/**
 * @param {number} worker
 * @param {Snapshot} snapshot
 * @returns {[text: string, color?: import('./screen.mjs').Color]}
 */
function getStatus(worker, { counts, increments, held, pending, killed }) {
  const holder = held.find((info) => getWorkerNumber(info) === worker)
  if (worker === killed) {
    const { expiresInMs = Number.POSITIVE_INFINITY } = holder ?? {}
    return [Number.isFinite(expiresInMs) ? `killed, lease expires in ${formatDuration(expiresInMs)}` : 'killed', 'red']
  }
  if (counts[worker - 1] === increments) return ['done', 'dim']
  if (holder) return [`holding, token ${holder.fencingToken}`, 'green']
  const waiter = pending.find((info) => getWorkerNumber(info) === worker)
  if (!waiter) return ['']
  const position = waiter.position === 1 ? 'next' : `#${waiter.position}`
  return [`waiting ${formatDuration(waiter.waitingMs ?? 0)}, ${position} in queue`, 'dim']
}

/** @param {import('halocksmith').LockInfo} info */
function getWorkerNumber({ label = '' }) {
  return Number(WORKER_LABEL.exec(label)?.[1])
}
