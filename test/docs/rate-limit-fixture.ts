/** Runs the examples of the pages on rate limits on a fake clock. */

import { expect, onTestFinished, vi } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { getGuideExample } from '../support/guides.js'

const AsyncFunction = (async () => {}).constructor as FunctionConstructor

export type Send = () => unknown

export function createFixture(page = 'rate-limits') {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new TestStore({ clock }), onWarning: ({ message }) => warnings.push(message) })
  const warnings: string[] = []
  const log = vi.fn()
  onTestFinished(async () => {
    await Promise.all([locksmith.close(), clock.advance(5_000)])
    expect(warnings).toEqual([])
  })
  const delay = (delayMs: number) => new Promise<void>((resolve) => clock.after(delayMs, resolve))

  /** Runs the example under a heading, and resolves to the value of the expression `result`. */
  function run<T>(heading: string, result: string, variables = {}, replacements = {}): Promise<T> {
    const scope = { locksmith, createRateLimiter, delay, console: { log }, ...variables }
    const code = getGuideExample(page, heading, replacements).replace(/^import .*/gm, '')
    return new AsyncFunction(...Object.keys(scope), `${code}\nreturn ${result}`)(...Object.values(scope))
  }
  return { clock, locksmith, log, delay, run }
}

export const countMostInWindow = (timesMs: readonly number[], windowMs: number): number =>
  Math.max(...timesMs.map((startMs) => timesMs.filter((atMs) => atMs >= startMs && atMs < startMs + windowMs).length))
