/**
 * The program of the thread that `thread.ts` starts. It renews leases for that other thread, over connections of its own. `thread.ts` finds
 * it by the name of this file, so do not rename it.
 */

import { type MessagePort, workerData } from 'node:worker_threads'
import type { WorkerStoreConfig } from '../options/renew-in-thread.js'
import { openStore, resolveStoreOptions } from '../store/factory.js'
import { LIBRARY } from '../store/redis/clients/builtin/transport.js'
import { systemClock } from '../util/time/clock.js'
import { elapsedSinceMs, type Timestamp } from '../util/time/native-timers.js'
import { type RenewalReport, RenewalWorker, type TrackedLease } from './renewal-worker.js'

/** What the thread is given. */
export interface RenewalWorkerData {
  readonly source: WorkerStoreConfig
  /** The session of the locks' claims. */
  readonly session: string
  readonly port: MessagePort
  /** When the other thread started this one: as a timestamp, and by its own clock, which may have a different origin. */
  readonly startedAt: Timestamp
  readonly startedAtMs: number
  /** The version of halocksmith. */
  readonly version: string
}

const { source, session, port, startedAt, startedAtMs, version } = workerData as RenewalWorkerData
// Beside a bundle there may still be the file of an earlier one.
if (version !== LIBRARY.version) throw new Error(`its program is of version ${LIBRARY.version}, and not of ${version}: bundle it again`)
const { store } = openStore('servers' in source ? source : resolveStoreOptions(source))

/** How far this thread's clock is behind the other's. That stays the same, even if the machine sleeps. */
const laterMs = startedAtMs + elapsedSinceMs(startedAt) - systemClock.now()

const renewer = new RenewalWorker(store, session, systemClock, (report) => {
  const { renewed } = report
  const moved: RenewalReport = renewed ? { ...report, renewed: { ...renewed, validUntilMs: renewed.validUntilMs + laterMs } } : report
  port.postMessage(moved)
})

port.on('message', (message: TrackedLease | readonly string[]) => {
  if ('id' in message) {
    renewer.track({ ...message, validUntilMs: message.validUntilMs - laterMs, endsMs: message.endsMs - laterMs })
  } else {
    for (const id of message) renewer.untrack(id)
  }
})
