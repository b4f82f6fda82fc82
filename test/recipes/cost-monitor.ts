/** Compares what the fleets cost the server with the limits in docs/internals/edge-cases.md. */

import { setTimeout as delay } from 'node:timers/promises'
import type { Deployment } from './deployments.js'
import type { Fleet } from './fleet.js'

export class CostMonitor {
  readonly violations = new Set<string>()
  private readonly peaks = { connections: 0, statements: 0 }
  private readonly stopping = new AbortController()
  private running: Promise<void> | undefined
  private hasSample = false
  /** The statement of a process that has exited can remain until the outage ends. */
  private outageStartMs: number | undefined

  constructor(
    private readonly deployment: Deployment,
    private readonly fleets: readonly Fleet[],
  ) {}

  get summary(): string {
    const { connections, statements } = this.peaks
    return connections === 0
      ? ''
      : `; per instance at most ${connections.toFixed(1)} connections and ${statements.toFixed(1)} waiting statements`
  }

  start(): void {
    this.running = (async () => {
      while (!this.stopping.signal.aborted) await Promise.all([this.sample(), delay(2_000)])
    })()
  }

  async stop(): Promise<void> {
    this.stopping.abort()
    await this.running
    if (this.running !== undefined && this.deployment.getUsage !== undefined && !this.hasSample)
      this.violations.add('every attempt to count the connections has failed')
  }

  async duringOutage(work: () => Promise<unknown>): Promise<void> {
    this.outageStartMs = Date.now()
    await work()
    this.outageStartMs = undefined
  }

  private async sample(): Promise<void> {
    const { getUsage, limits } = this.deployment
    const sinceMs = (this.outageStartMs ?? Date.now()) - 5_000
    const usage = await getUsage?.().catch((error) => {
      // Otherwise, the server is restarting.
      if (['53300', 'ER_CON_COUNT_ERROR'].includes(error.code))
        this.violations.add('the server has no connections left for the application')
    })
    this.hasSample ||= usage !== undefined
    if (usage === undefined || limits === undefined) return
    let instanceCount = 0
    for (const { instances, exitTimesMs, recipe } of this.fleets)
      instanceCount += (instances.size + exitTimesMs.filter((atMs) => atMs > sinceMs).length) * (recipe.locksmithCount ?? 1)
    for (const kind of ['connections', 'statements'] as const) {
      this.peaks[kind] = Math.max(this.peaks[kind], usage[kind] / instanceCount)
      if (usage[kind] > limits[kind] * instanceCount)
        this.violations.add(`the instances have more than ${limits[kind]} ${kind} each on the server`)
    }
  }
}
