import { rmSync } from 'node:fs'
import { dirname } from 'node:path'
import { describe, expect, inject, type TestContext, test } from 'vitest'
import { type HistoryEvent, readEvents } from '../../../support/histories/history.js'
import { judge } from '../../../support/histories/verdict.js'
import { HANDING_ON } from '../../../support/mode.mjs'
import type { Contended } from '../../../support/processes/contender.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { until } from '../../../support/util/until.js'
import { type RunReport, runHistory } from './run.js'
import { SINGLE_THAT_KEEPS, type SingleSite } from './single.js'
import { RUN_MS } from './survive.js'
import type { Fault } from './topology.js'

/** The runs would notice a lock that does not do what it promises: here are two, in the hands of the same processes. */

useWorkers('file')

/** As by a release that does not look whose lock it is. */
const RELEASED_BY_OTHERS: Fault<SingleSite> = {
  what: 'others release what is held',
  async strike({ gated: { server } }) {
    let released = 0
    const release = async () => {
      released += await server.command('DEL', '__halocksmith:{n}')
    }
    const timer = setInterval(() => void release().catch(() => {}), 50)
    return async () => {
      // As often as in a second, however little of the time the machine ran.
      await until(() => released >= 20, { what: 'locks were released by others' })
      clearInterval(timer)
    }
  },
}

/** All claims are on one name, and it is held for so long. */
async function run(
  { skip, onTestFinished }: TestContext,
  faults: readonly Fault<SingleSite>[],
  holdMs: Contended['holdMs'],
): Promise<RunReport & { events: HistoryEvent[] }> {
  const program = inject('redisProgram')
  if (program.path === null) return skip(program.reason)
  const contended = [{ names: ['n'], holdMs, weight: 1 }]
  const options = { contended, seed: 1, forMs: 3_000, processesFail: false, patience: 3, keep: true }
  const start = async () => {
    const site = await SINGLE_THAT_KEEPS.start()
    return { ...site, source: { options: { ...site.source.options, ...HANDING_ON } } }
  }
  const report = await runHistory({ ...SINGLE_THAT_KEEPS, start, faults }, options)
  const { historyFile = '' } = report
  onTestFinished(() => rmSync(dirname(historyFile), { recursive: true }))
  return { ...report, events: readEvents(historyFile) }
}

describe.concurrent('the verdict rejects', () => {
  test('a lock that anybody can release', { timeout: RUN_MS }, async (context) => {
    const { wrong } = await run(context, [RELEASED_BY_OTHERS], [50, 100])
    expect(wrong).toContainEqual(expect.stringMatching(/^entered beside/))
  })

  test('a queue that is not kept to', { timeout: RUN_MS }, async (context) => {
    const { wrong, events } = await run(context, [], [1, 5])
    expect(wrong).toEqual([])
    // Processes hand locks on inside, which lets their own claims go first: as if they had promised not to.
    const { wrong: unkept } = judge(events.map((event) => (event.kind === 'run' ? { ...event, overtaken: 0 } : event)))
    expect(unkept).toContainEqual(expect.stringMatching(/came later went before: at most 0 may$/))
  })
})
