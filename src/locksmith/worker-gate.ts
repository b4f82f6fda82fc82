/** Delays the claims that need the renewal worker, if it would otherwise start too late for their leases. */

import type { RenewalWorkerClient } from '../lease/renewal-worker-client.js'
import type { ResolvedAcquireOptions } from '../options/acquire.js'
import type { LockStore } from '../store/store.js'
import { addAbortListener, getAbortReason } from '../util/async/abort.js'
import { captureContext, runInContext } from '../util/async/context.js'
import { createKeepAliveToggle } from '../util/process/keep-alive.js'

export class WorkerGate {
  /** Resumes each delayed claim, in the order of arrival. */
  private readonly delayed = new Set<() => void>()
  /** Later claims for these names are delayed too, so that they do not overtake. */
  private readonly names = new Set<string>()
  private readonly keepAlive = createKeepAliveToggle()
  private isClosed = false

  constructor(
    private readonly worker: RenewalWorkerClient,
    private readonly store: Pick<LockStore, 'load'>,
  ) {}

  get isEmpty(): boolean {
    return this.delayed.size === 0
  }

  /** Calls `claim` now or when the worker is ready. If the signal aborts before that, rejects with its reason. */
  pass<T>(names: readonly string[], options: ResolvedAcquireOptions, claim: () => Promise<T>): Promise<T> {
    const { signal, ttlMs } = options
    if (this.isClosed || signal?.aborted) return claim()
    const loading = needsWorker(options) ? this.worker.prepare(ttlMs) : undefined
    if (loading === undefined && !names.some((name) => this.names.has(name))) return claim()
    void loading?.then(() => this.resumeAll())
    // Both threads load their drivers at the same time.
    void this.store.load?.()
    for (const name of names) this.names.add(name)
    const context = captureContext()
    return new Promise((resolve, reject) => {
      const leave = () => {
        removeAbortListener?.()
        this.delayed.delete(resume)
        this.keepAlive(!this.isEmpty)
      }
      const resume = () => {
        leave()
        runInContext(context, async () => claim()).then(resolve, reject)
      }
      const abort = () => {
        leave()
        reject(getAbortReason(signal as AbortSignal))
      }
      const removeAbortListener = signal && addAbortListener(signal, abort)
      this.delayed.add(resume)
      this.keepAlive(true)
    })
  }

  /** Must follow the closing of the coordinator, which then rejects the delayed claims. */
  close(): void {
    this.isClosed = true
    this.resumeAll()
  }

  private resumeAll(): void {
    this.names.clear()
    for (const resume of this.delayed) resume()
  }
}

function needsWorker({ autoExtend, owner, role, ttlMs, maxHoldMs }: ResolvedAcquireOptions): boolean {
  return autoExtend && owner === undefined && !role?.expiresIfStalled && ttlMs < maxHoldMs
}
