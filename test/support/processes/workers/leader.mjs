// @ts-check
/**
 * A leader election candidate that records when it leads. Its callback returns when the lock's signal aborts. It exits on request:
 * `{ type: 'stop' }` aborts the signal passed to `lead()`, and `{ type: 'close' }` closes the locksmith.
 */
import { withModeOptions } from '../../mode.mjs'
import { args, disconnect, onMessage, send } from './channel.mjs'
import { HistoryWriter } from './history-writer.mjs'
import { HoldRecorder } from './hold-recorder.mjs'

const LEASE_CHECK_MS = 100

const { createLocksmith } = await import('halocksmith')
const { name, label, options, historyFile } = args
const locksmith = createLocksmith(withModeOptions(args.locksmith))
const history = new HistoryWriter(historyFile)
const stopping = new AbortController()

/** @param {any} lock */
async function run(lock) {
  const { fencingToken, signal } = lock
  const recorder = new HoldRecorder(lock, history, [{ name, holder: `${label}.1`, fencingToken, permits: 1, exclusive: true }])
  const checkTimer = setInterval(() => recorder.recordValidity(), LEASE_CHECK_MS)
  send({ type: 'leads', fencingToken })
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve))
  clearInterval(checkTimer)
}

onMessage(({ type }) => {
  if (type === 'stop') stopping.abort(new Error('stopped'))
  if (type === 'close') locksmith.close()
})
// Connect before reporting readiness, which can be slow when many processes start at once.
await locksmith.using(`warm-up of ${label}`, () => {})
send({ type: 'ready' })
try {
  await locksmith.lead(name, { ...options, signal: stopping.signal }, run)
} catch (error) {
  // lead() rejects if the signal aborts while this process is not the leader. It does not reject after close().
  if (/** @type {any} */ (error).message !== 'stopped') throw error
}
await locksmith.close()
history.close()
disconnect()
