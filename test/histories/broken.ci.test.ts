import { rmSync } from 'node:fs'
import { dirname } from 'node:path'
import { describe, expect, inject, type TestContext, test } from 'vitest'
import { checkHistory } from '../support/histories/checker.js'
import { type HistoryEvent, readEvents } from '../support/histories/history.js'
import { DEFAULT_HANDOFF } from '../support/mode.mjs'
import type { ContendedLock } from '../support/processes/contender.js'
import { useWorkers } from '../support/processes/processes.js'
import { until } from '../support/util/until.js'
import { HISTORY_TEST_TIMEOUT_MS } from './history-test.js'
import { type RunReport, runHistory } from './run.js'
import { FLUSHED, SINGLE_PERSISTENT, type SingleDeployment } from './single.js'
import type { Fault } from './topology.js'

/** Checks that a run detects a faulty lock, by running the same processes against deliberately broken setups. */

useWorkers('file')

/** Simulates a release that does not check the lock's owner. */
const RELEASED_BY_OTHERS: Fault<SingleDeployment> = {
  description: 'held locks are deleted by another client',
  async inject({ proxied: { server } }) {
    let released = 0
    const release = async () => {
      released += await server.command('DEL', '__halocksmith:{n}')
    }
    const timer = setInterval(() => void release().catch(() => {}), 50)
    return async () => {
      // One second's worth of releases. Counted, not timed, because the machine may stall.
      await until(() => released >= 20, { description: 'another client has deleted 20 locks' })
      clearInterval(timer)
    }
  },
}

/** A flush removes the queue too, so only a waiter's next poll finds the lock free. The flushes therefore last for several polls. */
const FLUSHED_FOR_LONG: Fault<SingleDeployment> = {
  description: FLUSHED.description,
  async inject(...args) {
    for (let round = 1; round < 5; round += 1) await (await FLUSHED.inject(...args))?.()
    return FLUSHED.inject(...args)
  },
}

/** Runs a history in which all claims contend for one name, and hold it for `holdMs`. */
async function run(
  { skip, onTestFinished }: TestContext,
  faults: readonly Fault<SingleDeployment>[],
  holdMs: ContendedLock['holdMs'],
  graceMs?: number,
): Promise<RunReport & { events: HistoryEvent[] }> {
  const program = inject('redisProgram')
  if (program.path === null) return skip(program.reason)
  const contended = [{ names: ['n'], holdMs, weight: 1 }]
  const options = { contended, seed: 1, durationMs: 3_000, processesFail: false, timeoutFactor: 3, keep: true, graceMs }
  const start = async () => {
    const deployment = await SINGLE_PERSISTENT.start()
    return { ...deployment, source: { options: { ...deployment.source.options, ...DEFAULT_HANDOFF } } }
  }
  const report = await runHistory({ ...SINGLE_PERSISTENT, start, faults }, options)
  const { historyFile = '' } = report
  onTestFinished(() => rmSync(dirname(historyFile), { recursive: true }))
  return { ...report, events: readEvents(historyFile) }
}

describe.concurrent('the verdict rejects', () => {
  test('a lock that any client can release', { timeout: HISTORY_TEST_TIMEOUT_MS }, async (context) => {
    const { violations } = await run(context, [RELEASED_BY_OTHERS], [50, 100])
    expect(violations).toContainEqual(expect.stringMatching(/^acquired while held by/))
  })

  test.sequential('a flush without a grace period', { timeout: HISTORY_TEST_TIMEOUT_MS }, async (context) => {
    const { violations } = await run(context, [FLUSHED_FOR_LONG], [300, 600], 0)
    expect(violations).toContainEqual(expect.stringMatching(/^acquired while held by/))
  })

  test('a queue that is not served in order', { timeout: HISTORY_TEST_TIMEOUT_MS }, async (context) => {
    const { violations, events } = await run(context, [], [1, 5])
    expect(violations).toEqual([])
    // Local handoff lets a process's own claims go first. Check the history as if strict order had been guaranteed.
    const { violations: orderViolations } = checkHistory(events.map((event) => (event.kind === 'run' ? { ...event, overtaken: 0 } : event)))
    expect(orderViolations).toContainEqual(expect.stringMatching(/overtaken by \d+ later claims \(limit: 0\)$/))
  })
})
