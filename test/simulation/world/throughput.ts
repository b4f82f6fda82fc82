/** The limited throughput of a server. It serves the requests of all connections one at a time, in their order of arrival. */

import type { World } from './world.js'

/** Reading a record takes this share of the time of writing one. */
export const READ_COST = 0.2
/** Even a request without records takes time, so that no two requests end at the same instant. */
const REQUEST_MS = 0.01

export class Throughput {
  private busyUntilMs = 0

  /** @param operationMs the time of one write of a record, or of one operation of a script */
  constructor(
    private readonly world: World,
    private readonly operationMs: number,
  ) {}

  /** Queues a request that has just arrived, and returns the time at which the server has done its work. */
  enqueue(operationCount: number): number {
    const startMs = Math.max(this.busyUntilMs, this.world.nowMs)
    this.busyUntilMs = startMs + REQUEST_MS + operationCount * this.operationMs
    return this.busyUntilMs
  }
}
