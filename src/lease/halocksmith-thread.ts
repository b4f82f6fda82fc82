/**
 * The entry point of the worker thread for `renewInThread`, which renews the main thread's leases over its own connections. Do not rename
 * this file: `renewal-worker-client.ts` looks it up by name, and applications bundle it by path.
 */

import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { ALL_STORES } from '../store/all-stores.js'
import { openWorkerStore, type WorkerStoreConfig } from '../store/factory.js'
import { optionalRequire, optionalResolve } from '../util/process/optional-require.js'
import { systemClock } from '../util/time/clock.js'
import { elapsedSinceMs, type Timestamp } from '../util/time/native-timers.js'
import { WORKER_VERSION } from '../version.js'
import { Warnings } from '../warnings.js'
import { type RenewalReport, RenewalWorker, type TrackedLease } from './renewal-worker.js'

export interface RenewalWorkerData {
  readonly source: WorkerStoreConfig
  /** The session that owns the locks. */
  readonly session: string
  readonly port: MessagePort
  /** When the main thread started the worker: as a timestamp, and on the main thread's clock, which may have a different origin. */
  readonly startedAt: Timestamp
  readonly startedAtMs: number
  readonly version: string
}

/** A lease to renew, the ids of released locks, or the request to load the driver or to close the store. */
export type RenewalWorkerMessage = TrackedLease | readonly string[] | 'load' | 'close'

const { source, session, port, startedAt, startedAtMs, version } = workerData as RenewalWorkerData
// A worker script from an earlier build may have been left next to a bundle.
if (version !== WORKER_VERSION) throw new Error(`its script has version ${WORKER_VERSION} instead of ${version}. Rebuild the bundle`)
// The store would notice a missing driver only at the first renewal.
const { driver, hasDriverThread } = source
if (driver !== undefined && optionalResolve(driver).loaded === undefined) {
  throw new Error(`it cannot find the package ${driver}. Install that where the script of the thread runs`)
}
// The main thread uses the same store, and reports its warnings.
const store = openWorkerStore(ALL_STORES, source, new Warnings(() => {}))

/** How far the worker's clock is behind the main thread's. The offset is constant, even if the machine is suspended. */
const clockOffsetMs = startedAtMs + elapsedSinceMs(startedAt) - systemClock.now()

const worker = new RenewalWorker(store, session, systemClock, (report) => {
  const { renewed } = report
  const adjusted: RenewalReport = renewed
    ? { ...report, renewed: { ...renewed, validUntilMs: renewed.validUntilMs + clockOffsetMs } }
    : report
  port.postMessage(adjusted)
})

/** Loads the driver without connecting. The reply bypasses `port`, which the main thread only reads synchronously. */
async function loadDriver(): Promise<void> {
  const error = driver === undefined || hasDriverThread ? undefined : optionalRequire(driver).error
  if (error !== undefined) throw error
  await store.load?.()
  parentPort?.postMessage('loaded')
}

port.on('message', (message: RenewalWorkerMessage) => {
  if (message === 'load') {
    void loadDriver()
  } else if (message === 'close') {
    void store.close().finally(() => parentPort?.postMessage('closed'))
  } else if ('id' in message) {
    worker.track({ ...message, validUntilMs: message.validUntilMs - clockOffsetMs, endsMs: message.endsMs - clockOffsetMs })
  } else {
    for (const id of message) worker.untrack(id)
  }
})
parentPort?.postMessage('started')
