/**
 * Warns if a scheduled job is skipped because of a run with a longer interval. A cached result does not contain its interval, so the
 * evidence is its remaining time. That takes a further request, for which the skipped call does not wait.
 */

import { outlastsInterval } from '../../options/once.js'
import { runOutsideContext } from '../../util/async/context.js'
import type { LockManager } from '../lock-manager.js'

/** Limits both the remembered jobs and the queued lookups, because an application may have a job for each customer. */
const MAX_JOBS = 1_000

const checks = new WeakMap<LockManager, IntervalCheck>()

/** Call it when a job has received a cached result. Sends at most one request per job and interval, and one at a time. */
export function checkInterval(manager: LockManager, name: string, everyMs: number): void {
  const check = checks.get(manager) ?? new IntervalCheck(manager)
  checks.set(manager, check)
  check.add(name, everyMs)
}

interface Job {
  readonly name: string
  readonly everyMs: number
  nextLookupAtMs: number
}

class IntervalCheck {
  /** By interval and name. */
  private readonly jobs = new Map<string, Job>()
  /** The lookup of the first job is in flight. */
  private readonly queue = new Set<Job>()

  constructor(private readonly manager: LockManager) {}

  add(name: string, everyMs: number): void {
    const { jobs, queue } = this
    const nowMs = this.manager.clock.now()
    const key = `${everyMs} ${name}`
    const job = jobs.get(key) ?? { name, everyMs, nextLookupAtMs: nowMs }
    if (nowMs < job.nextLookupAtMs || queue.has(job) || queue.size === MAX_JOBS) return

    job.nextLookupAtMs = nowMs + everyMs
    jobs.set(key, job)
    if (jobs.size > MAX_JOBS) {
      const oldestKey = jobs.keys().next().value as string
      jobs.delete(oldestKey)
    }

    const isDraining = queue.size > 0
    queue.add(job)
    if (!isDraining) void runOutsideContext(() => this.drain())
  }

  private async drain(): Promise<void> {
    try {
      for (const job of this.queue) {
        if (!this.manager.isClosed) await this.readLastRun(job)
        this.queue.delete(job)
      }
    } catch {
      // The other lookups would probably fail too. A call in the next interval repeats them.
      this.queue.clear()
    }
  }

  private async readLastRun(job: Job): Promise<void> {
    const { services, clock, warnings } = this.manager
    const skippedForMs = (await services.store.getResultTtlMs?.(job.name)) ?? 0
    if (!outlastsInterval(skippedForMs, job.everyMs)) return
    job.nextLookupAtMs = clock.now() + skippedForMs
    const name = JSON.stringify(job.name)
    const problem = `The job ${name} is skipped for another ${Math.ceil(skippedForMs)} ms, although everyMs is ${job.everyMs}`
    const remedy = `To run it sooner, call forget(${name}) once all processes use the new interval`
    warnings.warn('JOB_SKIPPED', `${problem}: its last run had a longer interval. ${remedy}`, job.name)
  }
}
