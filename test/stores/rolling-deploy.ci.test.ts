/**
 * Replaces a working fleet of 3.5.3 process by process, and then rolls it back. The processes append to one journal, with
 * timestamps from the machine's monotonic clock. A delay can hide a violation from the checks, but cannot cause one.
 */

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { useLockDir } from '../support/file/temp-dir.js'
import { checkIntervals, type HoldRecord } from '../support/histories/history.js'
import { HistoryTail } from '../support/histories/history-tail.js'
import { msToNs } from '../support/observer.js'
import { createTempFile } from '../support/processes/contention.js'
import { useWorkers, type Worker } from '../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../support/released.js'
import { findPgBouncer, NO_PGBOUNCER, startPgBouncer } from '../support/servers/pgbouncer.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { HANG_MS, settles } from '../support/util/settles.js'
import { eventually } from '../support/util/until.js'

vi.setConfig({ testTimeout: 300_000 })

const FLEET_SIZE = 2
const PERMITS = 2
const QUOTA = { windowMs: 500, maxCalls: 20 }
/** A slow machine or a pooler causes these. */
const HARMLESS_WARNINGS = ['WAITING', 'UNREACHABLE', 'NO_WAKE_UP']

/** As printed in the manual of 3.5.3. A deploy must not need a further permission, so do not update it. */
const RELEASED_ACL = `ACL SETUSER locks on >a-long-password resetkeys ~__halocksmith:*
  resetchannels &__halocksmith:* -@all
  +evalsha +eval +subscribe +unsubscribe
  +time +hmget +hset +hdel +hget +hgetall +pexpire +pttl +exists
  +zadd +zrem +zrange +zcard +getrange +publish +pubsub|numsub
  +scan +type +info`

type Version = 'released' | 'current'

/** A line of the journal. See `workers/fleet-member.mjs`. */
interface Entry {
  readonly kind: 'in' | 'out' | 'call' | 'run' | 'result' | 'leading' | 'deposed' | 'query' | 'warning'
  readonly member: string
  readonly atNs: bigint
  readonly [field: string]: any
}

const spawnWorker = useWorkers()

class RollingFleet {
  readonly #journalFile = createTempFile('journal')
  readonly #tail = new HistoryTail(this.#journalFile)
  /** The running processes, oldest first. */
  readonly #members = new Map<string, Worker>()
  #startCount = 0

  constructor(private readonly url: string) {
    onTestFinished(() => this.#tail.close())
  }

  readJournal(): Entry[] {
    this.#tail.read()
    return this.#tail.records as unknown as Entry[]
  }

  start(version: Version): void {
    const member = `${version} ${++this.#startCount}`
    const module = version === 'released' ? unpackRelease(V3_5_3) : import.meta.url
    const args = { member, module, url: this.url, journal: this.#journalFile, permits: PERMITS, quota: QUOTA }
    this.#members.set(member, spawnWorker('fleet-member.mjs', args))
  }

  /** The oldest process is usually the leader. */
  async stopOldest(): Promise<void> {
    const [member, worker] = [...this.#members][0] as [string, Worker]
    this.#members.delete(member)
    expect(await settles(worker.kill('SIGTERM')), `${member}: ${worker.output}`).toEqual({ code: 0, signal: null })
  }

  /** Resolves when, from now on, every process has completed every kind of call, a job has run, and a leader has worked. */
  async waitForProgress(): Promise<void> {
    const offset = this.readJournal().length
    const assertProgress = () => {
      const entries = this.readJournal().slice(offset)
      const missing = ['run', 'leading'].filter((kind) => !entries.some((entry) => entry.kind === kind))
      for (const [member, worker] of this.#members) {
        const done = entries.filter((entry) => entry.member === member).map(({ kind, name }) => (kind === 'out' ? name : kind))
        const undone = ['mutex', 'semaphore', 'call', 'result', 'query'].filter((work) => !done.includes(work))
        if (undone.length > 0) missing.push(`${undone.join(', ')} in ${member} ${worker.output}`)
      }
      if (missing.length > 0) throw new Error(`missing: ${missing.join('; ')}`)
    }
    await eventually(assertProgress, { description: 'all work progresses', timeoutMs: HANG_MS, intervalMs: 20 })
  }
}

async function deployAndRollBack(url: string): Promise<void> {
  const fleet = new RollingFleet(url)
  for (let i = 0; i < FLEET_SIZE; i++) fleet.start('released')
  await fleet.waitForProgress()

  for (const version of ['current', 'released'] as const) {
    for (let i = 0; i < FLEET_SIZE; i++) {
      fleet.start(version)
      await fleet.waitForProgress()
      await fleet.stopOldest()
    }
    await fleet.waitForProgress()
  }
  for (let i = 0; i < FLEET_SIZE; i++) await fleet.stopOldest()

  checkJournal(fleet.readJournal())
}

function checkJournal(journal: readonly Entry[]): void {
  const select = (...kinds: Entry['kind'][]) => journal.filter(({ kind }) => kinds.includes(kind))

  const { violations } = checkIntervals(select('in', 'out') as unknown as HoldRecord[], PERMITS)
  expect.soft(violations, 'holders, leaders and fencing tokens').toEqual([])
  expect.soft(select('deposed'), 'leaders that lost their lock').toEqual([])
  expect.soft(countBusiestWindow(select('call')), 'calls in one window').toBeLessThanOrEqual(QUOTA.maxCalls)

  const runs = select('run')
  const firstRuns = new Map(runs.toReversed().map((run) => [run.name, run]))
  const repeatedRuns = runs.filter((run) => run !== firstRuns.get(run.name))
  const wrongResults = select('result').filter(({ name, value }) => value !== firstRuns.get(name)?.member)
  expect.soft(repeatedRuns, 'jobs that ran again').toEqual([])
  expect.soft(wrongResults, 'results that are not from the first run').toEqual([])

  const gracePeriods = select('query').filter(({ gracePeriod }) => gracePeriod !== undefined)
  const warnings = select('warning').filter(({ code }) => !HARMLESS_WARNINGS.includes(code))
  expect.soft(gracePeriods, 'grace periods').toEqual([])
  expect.soft(warnings, 'warnings').toEqual([])
}

/** A call started between its `notBeforeNs` and its `atNs`. It counts only for the windows that contain both. */
function countBusiestWindow(calls: readonly Entry[]): number {
  const countFrom = (startNs: bigint) => {
    const endNs = startNs + msToNs(QUOTA.windowMs)
    return calls.filter(({ notBeforeNs, atNs }) => notBeforeNs >= startNs && atNs < endNs).length
  }
  return Math.max(...calls.map(({ notBeforeNs }) => countFrom(notBeforeNs)))
}

describe('a deploy and a rollback keep every guarantee, and cause no grace period', () => {
  describe('SQLite', () => {
    const dir = useLockDir()

    test('in one directory', () => deployAndRollBack(`file:${dir}`))
  })

  describe('PostgreSQL', () => {
    const postgres = usePostgres()

    test('with direct connections', () => deployAndRollBack(postgres.url))

    test('behind PgBouncer', async ({ skip }) => {
      if (findPgBouncer() === undefined) skip(NO_PGBOUNCER)
      const database = await postgres.createDatabase()
      const bouncer = await startPgBouncer(postgres.server)
      onTestFinished(() => bouncer.close())
      await deployAndRollBack(database.url({ port: bouncer.port }))
    })
  })

  describe.each(['mysql-mariadb', 'mongodb-replica-set'] as const)('%s', (name) => {
    const server = useRecordServer(name)

    test('with direct connections', () => deployAndRollBack(server.url))
  })

  describe('Redis', () => {
    const redis = useRedis()

    test('with all permissions', () => deployAndRollBack(redis.url))

    test("with the restricted user of 3.5.3's manual", async () => {
      await redis.command(...RELEASED_ACL.split(/\s+/))
      await deployAndRollBack(`redis://locks:a-long-password@${redis.host}:${redis.port}`)
    })
  })
})
