/** Delays the claims that need the renewal worker, if it would otherwise start too late for their leases. */

import { publishUngranted } from '../lease/claim-events.js'
import type { RenewalWorkerClient } from '../lease/renewal-worker-client.js'
import type { SessionContext } from '../lease/session-context.js'
import { acquisitionOrder } from '../locks/multi-held-lock.js'
import type { ResolvedAcquireOptions } from '../options/acquire.js'
import { addAbortListener, getAbortReason } from '../util/async/abort.js'
import { captureContext, runInContext } from '../util/async/context.js'
import { createKeepAliveToggle } from '../util/process/keep-alive.js'

export class WorkerGate {
  /** Resumes each delayed claim, in the order of arrival. */
  private readonly delayed = new Set<() => void>()
  /** The number of delayed claims for each name. Later claims for these names are delayed too, so that they do not overtake. */
  private readonly countsByName = new Map<string, number>()
  private readonly keepAlive = createKeepAliveToggle()
  private isClosed = false

  constructor(
    private readonly worker: RenewalWorkerClient,
    private readonly context: Pick<SessionContext, 'store' | 'clock'>,
    private readonly createId: () => string,
  ) {}

  get isEmpty(): boolean {
    return this.delayed.size === 0
  }

  /** Calls `claim` now or when the worker is ready. If the signal aborts before that, rejects with its reason. */
  pass<T>(names: readonly string[], options: ResolvedAcquireOptions, claim: () => Promise<T>): Promise<T> {
    const { signal, ttlMs, role } = options
    const { store, clock } = this.context
    if (this.isClosed || signal?.aborted) return claim()
    const loading = needsWorker(options) ? this.worker.prepare(ttlMs) : undefined
    if (loading === undefined && !names.some((name) => this.countsByName.has(name))) return claim()
    void loading?.then(() => this.resumeAll())
    // Both threads load their drivers at the same time.
    void store.load?.()
    this.count(names, 1)
    const [context, startedAtMs] = [captureContext(), clock.now()]
    return new Promise((resolve, reject) => {
      const leave = () => {
        removeAbortListener?.()
        this.delayed.delete(resume)
        this.count(names, -1)
        this.keepAlive(!this.isEmpty)
      }
      const resume = () => {
        leave()
        runInContext(context, async () => claim()).then(resolve, reject)
      }
      const abort = () => {
        leave()
        const reason = getAbortReason(signal as AbortSignal)
        const subject = { name: acquisitionOrder(names)[0] as string, role }
        publishUngranted(subject, { claimId: this.createId(), startedAtMs, context }, clock, 'aborted', reason)
        reject(reason)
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
    for (const resume of this.delayed) resume()
  }

  private count(names: readonly string[], change: number): void {
    for (const name of names) {
      const count = (this.countsByName.get(name) ?? 0) + change
      if (count > 0) this.countsByName.set(name, count)
      else this.countsByName.delete(name)
    }
  }
}

/** A rate limiter's call has one deadline for all its claims, which a delay would use up. */
function needsWorker({ autoExtend, owner, role, ttlMs, maxHoldMs }: ResolvedAcquireOptions): boolean {
  return autoExtend && owner === undefined && !role?.expiresIfStalled && role?.rateLimiter === undefined && ttlMs < maxHoldMs
}
