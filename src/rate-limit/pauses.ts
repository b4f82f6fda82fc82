/** The pauses that a limiter has requested for one quota. Each holds a whole limit's permits, so no call fits beside it. */

import { type LimiterServices, PAUSE_OWNER } from '../limiter-contract.js'
import type { Quota } from './quota.js'

export class Pauses {
  /** Each ends before the previous one. */
  private held: { readonly id: string; readonly untilMs: number }[] = []

  constructor(private readonly quota: Quota) {}

  /** Many calls get a 429 at about the same time, so a pause releases the earlier ones that it covers. If that fails, they expire. */
  async add(services: LimiterServices, durationMs: number): Promise<void> {
    const { clock, createId, waitMs } = services
    const { semaphore, request: limiter } = this.quota
    const nowMs = clock.now()
    const untilMs = nowMs + durationMs
    const retryUntilMs = nowMs + Math.min(durationMs, waitMs)
    const pause = { lockName: semaphore.name, limiter, owner: PAUSE_OWNER, untilMs } as const
    const result = await services.replace({ ...pause, id: createId(), permits: limiter.limit, replaces: [], retryUntilMs })

    const covered = this.held.filter((other) => other.untilMs <= untilMs && other.untilMs > clock.now())
    this.held = this.held.filter((other) => other.untilMs > untilMs)
    if ('id' in result) this.held.push({ id: result.id, untilMs })
    for (const { id } of covered) services.replace({ ...pause, id: createId(), permits: 0, replaces: [id] }).catch(() => undefined)
  }
}
