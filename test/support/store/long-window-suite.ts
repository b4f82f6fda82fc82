/**
 * A rate limit at the end of a window of an hour. In a short window, the safety margin of a lease hides a permit that expires too early.
 *
 * Real time may pass during a call, so each call has an earliest and a latest start. On a slow machine, the test is only less exact.
 */

import { expect, test } from 'vitest'
import type { QueryResult } from '../../../src/index.js'
import type { RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { until } from '../util/until.js'

const WINDOW_MS = 3_600_000
/** docs/internals/edge-cases.md, "Margin": calls that start within a hundredth of the window can expire together. */
const STEP_MS = WINDOW_MS / 100
/** Each call here is the first of its limiter. A `TestStore`, where calls take no time, has no such margin. */
const FIRST_MARGIN_MS = 256
/** A call counts for about a second longer than the window. A slow call gets a longer lease, by a multiple of its duration. */
const getMarginMs = ({ fromMs, untilMs }: Call) => 1_200 + (untilMs > fromMs ? FIRST_MARGIN_MS : 0) + 4 * (untilMs - fromMs)
/** The calls of the first window span three steps, and each of three locksmiths makes several in one step. */
const CALL_COUNT = 12
const GAP_MS = 7_000
/** How long before the end of a call's window its quota is requested again. */
const LEAD_MS = 300
/** The tokens of grants count microseconds since 1970. Those of pooled permits are far lower. */
const MIN_GRANT_TOKEN = 1e15
const CASES = [
  ['maxCalls', 1],
  ['maxCalls', 3],
  ['maxWeight', 1],
  ['maxWeight', 3],
] as const

export interface LimiterCaller {
  /** Resolves to whether a new limiter of this locksmith had quota for a call. */
  tryCall(name: string, limits: RateLimiterOptions, options: { weight: number }): Promise<boolean>
  query(filter: { name: string }): Promise<QueryResult>
}

export interface LongWindowSubject {
  /** Starts a locksmith that the store can tell from the others. */
  start(): LimiterCaller | Promise<LimiterCaller>
  /** Advances the clocks of the store and of all locksmiths. */
  skip(ms: number): unknown
  /** Returns the time that passes by itself. */
  getRealMs(): number
  /** A quorum has only limits of 1, and no pools. */
  readonly isQuorum?: true
}

interface Call {
  readonly weight: number
  /** The callback has started between these times. */
  readonly fromMs: number
  readonly untilMs: number
}

/** @param open called at the start of each test */
export function testLongWindow(open: (skip: (reason: string) => never) => LongWindowSubject | Promise<LongWindowSubject>): void {
  test.for(CASES)('%s holds until a window of an hour ends, with %i locksmiths', { timeout: 300_000 }, async ([kind, count], { skip }) => {
    const subject = await open(skip)
    const callers = await Promise.all(Array.from({ length: count }, () => subject.start()))
    const isWeighted = kind === 'maxWeight' && !subject.isQuorum
    const weights = Array.from({ length: subject.isQuorum ? 1 : CALL_COUNT }, (_, index) => (isWeighted ? 2 + (index % 2) : 1))
    const limit = weights.reduce((sum, weight) => sum + weight)
    const quota = new CheckedQuota(subject, callers, `hourly-${kind}-${count}`, kind, limit)

    for (const weight of weights) {
      expect(await quota.tryCall(weight)).toBe(true)
      await quota.skipTo(quota.nowMs + GAP_MS)
    }
    // The calls that take the quota of one window are checked in the next.
    for (let round = 0; round < 2; round++) {
      const calls = quota.calls.filter(({ untilMs }) => untilMs > quota.nowMs - WINDOW_MS / 2)
      expect(sumWeights(calls)).toBe(limit)
      for (const atMs of calls.flatMap((call) => [call.fromMs + WINDOW_MS - LEAD_MS, quota.getFreeMs(call)]).sort((a, b) => a - b)) {
        if (atMs < quota.nowMs) continue
        await quota.skipTo(atMs)
        for (const weight of isWeighted ? [3, 1] : [1]) while (await quota.tryCall(weight));
      }
      // On a slow machine, the last of those times may have passed.
      while (await quota.tryCall(1));
    }
  })
}

/** Makes calls from each locksmith in turn, and compares each outcome with the calls that have started. */
class CheckedQuota {
  readonly calls: Call[] = []
  private skippedMs: number
  private attemptCount = 0

  constructor(
    private readonly subject: LongWindowSubject,
    private readonly callers: readonly LimiterCaller[],
    private readonly name: string,
    private readonly kind: 'maxCalls' | 'maxWeight',
    private readonly limit: number,
  ) {
    this.skippedMs = -subject.getRealMs()
  }

  /** The time since the start of the test. */
  get nowMs(): number {
    return this.subject.getRealMs() + this.skippedMs
  }

  async skipTo(atMs: number): Promise<void> {
    const ms = Math.max(0, Math.ceil(atMs - this.nowMs))
    this.skippedMs += ms
    await this.subject.skip(ms)
  }

  /** Returns the time by which the quota of a call is free. */
  getFreeMs(call: Call): number {
    const together = this.calls.filter(({ fromMs }) => fromMs <= call.untilMs + STEP_MS + getMarginMs(call))
    return Math.max(...together.map((other) => other.untilMs + WINDOW_MS + getMarginMs(other)))
  }

  async tryCall(weight: number): Promise<boolean> {
    const { calls, limit, nowMs: fromMs } = this
    const caller = this.callers[this.attemptCount++ % this.callers.length] as LimiterCaller
    const hasStarted = await caller.tryCall(this.name, { windowMs: WINDOW_MS, [this.kind]: limit }, { weight })
    const untilMs = this.nowMs
    const when = `at ${Math.round(fromMs)} ms, after calls at ${calls.map((call) => Math.round(call.fromMs)).join(', ')}`
    if (!hasStarted) {
      const unexpired = calls.filter((call) => this.getFreeMs(call) > fromMs)
      expect(sumWeights(unexpired) + weight, `a call was refused ${when}`).toBeGreaterThan(limit)
      return false
    }
    const inWindow = calls.filter((call) => call.fromMs + WINDOW_MS > untilMs)
    expect(sumWeights(inWindow) + weight, `a call has started ${when}`).toBeLessThanOrEqual(limit)
    calls.push({ weight, fromMs, untilMs })
    if (!this.subject.isQuorum) await this.waitForPool(caller)
    return true
  }

  /** Permits move in the background, and a skip would time out that request. */
  private waitForPool(caller: LimiterCaller): Promise<unknown> {
    const name = `${this.name}:${this.kind === 'maxCalls' ? 'calls' : 'weight'}`
    const isPooled = async () => (await caller.query({ name })).held.every(({ fencingToken = 0 }) => fencingToken < MIN_GRANT_TOKEN)
    return until(isPooled, { description: 'the permits are in a pool' })
  }
}

function sumWeights(calls: readonly Call[]): number {
  return calls.reduce((sum, { weight }) => sum + weight, 0)
}
