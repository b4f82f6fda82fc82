/**
 * Produces each reason for waiting that the tables in docs/errors.md list. Checks what the timeout, `show`, `doctor` and the dashboard say,
 * applies the remedy as it is printed, and expects the waiting request to start.
 */

import { AsyncResource } from 'node:async_hooks'
import { setTimeout as delay } from 'node:timers/promises'
import { MongoClient } from 'mongodb'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, describe, expect, test } from 'vitest'
import type { Finding } from '../../src/cli/commands/doctor/finding.js'
import { createDashboard } from '../../src/dashboard/index.js'
import type { LockListRow } from '../../src/dashboard/reply.js'
import { guard } from '../../src/fence/index.js'
import { type AcquireOptions, createLocksmith, type HeldLock, type Locksmith } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { send, useHttpServer } from '../support/dashboard/http.js'
import { useLockDir } from '../support/file/temp-dir.js'
import { getGuideBlock, getGuideExample, getGuideSection } from '../support/guides.js'
import { getRejection, waitForWaiters } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { usePostgres } from '../support/servers/postgres.js'
import { type MongodbServer, type MysqlServer, useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually, until } from '../support/util/until.js'

const NAME = 'report'
const HOUR_MS = 3_600_000
/** The age of the holders from which the tools take a queue for stopped. */
const STALLED_MS = 10_000
const PATIENT = { timeoutMs: 40_000, intervalMs: 100 }
const TABLE = ['A lock request that never completes', 'A rate-limited call that does not start']
  .map((heading) => getGuideSection('errors', heading))
  .join('\n')
const REMEDIES = new Map(Array.from(TABLE.matchAll(/^\| (?!What).+ \| (.+) \| (.+) \|$/gm), ([, reason, remedy]) => [reason!, remedy!]))

const [redis, stoppedRedis, postgres] = [useRedis({ shared: true }), useRedis({ shared: true }), usePostgres()]
const mariadb = useRecordServer<MysqlServer>('mysql-mariadb')
const mongodb = useRecordServer<MongodbServer>('mongodb-replica-set', ['--setParameter=transactionLifetimeLimitSeconds=3600'])
const STORES = { redis, stoppedRedis, postgres, mariadb, mongodb, sqlite: { url: `file:${useLockDir()}` } }
const cli = useCli(redis)
const serve = useHttpServer()
const hang = () => new Promise<never>(() => {})
const noop = () => {}

/** The locksmiths and tools of one row, with a prefix of their own. */
class Scene {
  readonly warnings: string[] = []
  readonly cleanups: (() => unknown)[] = []
  readonly holder: Locksmith
  readonly waiter: Locksmith
  /** Another waiter would share its queue entry, so the request that times out has its own locksmith. */
  readonly other: Locksmith

  constructor(
    readonly url: string,
    readonly prefix: string,
  ) {
    this.holder = this.open('holder')
    this.waiter = this.open('waiter')
    this.other = this.open('other')
  }

  /** Runs a command line on this store, and confirms any prompt. */
  async run(command: string): Promise<string> {
    const yes = /^halocksmith (release|reset)/.test(command) ? '--yes' : ''
    const store = command.includes('--prefix') ? '' : `--prefix ${this.prefix}`
    return this.shell(command.replace(/^halocksmith \w+/, `$& ${yes} ${store}`))
  }

  /** Runs the command that a message advises. */
  follow(message: string): Promise<string> {
    expect(message).toMatch(/: halocksmith /)
    return this.run(/: (halocksmith .*)/.exec(message)![1]!)
  }

  runProgram(code: string): Promise<string> {
    return this.shell(`"${process.execPath}" --input-type=module -e "$CODE"`, { CODE: code })
  }

  /** Runs a program that has a `locksmith`, and then kills it. */
  async runAndCrash(code: string): Promise<void> {
    await this.runProgram(`import { createLocksmith } from 'halocksmith'; import { createRateLimiter } from 'halocksmith/rate-limit'
      const locksmith = createLocksmith(${JSON.stringify({ url: this.url, prefix: this.prefix, ttlMs: HOUR_MS })})
      ${code}; process.kill(process.pid, 'SIGKILL')`)
  }

  /** Keeps a lock from being garbage-collected. */
  async hold(request: Promise<HeldLock>): Promise<HeldLock> {
    const lock = await request
    this.cleanups.push(() => lock)
    return lock
  }

  async close(): Promise<void> {
    for (const cleanup of this.cleanups.splice(0).reverse()) await cleanup()
  }

  private open(name: string): Locksmith {
    const locksmith = createLocksmith({
      url: this.url,
      prefix: this.prefix,
      name,
      onWarning: ({ message }) => void this.warnings.push(message),
    })
    this.cleanups.push(() => locksmith.close())
    return locksmith
  }

  private async shell(line: string, env = {}): Promise<string> {
    const { out, err } = await cli.shell(line, { env: { HALOCKSMITH_URL: this.url, ...env } }).exited
    return out + err
  }
}

type Request = (locksmith: Locksmith, options: AcquireOptions) => Promise<unknown>

interface Situation {
  /** Default: a request for the mutex. */
  readonly request?: Request
  /** Default: the command in the manual's table. */
  remedy?(output: { shown: string; findings: string }): unknown
  /** If the remedy changes the request instead: the options of the request that starts. */
  readonly retryWith?: AcquireOptions
}

interface Row {
  /** As in the manual's table. */
  readonly reason: string
  readonly variant?: string
  /** Default: Redis. */
  readonly store?: keyof typeof STORES
  produce(scene: Scene): Promise<Situation>
  /** Whether the holders keep changing. */
  readonly moves?: true
  readonly timeout: RegExp
  readonly warning?: RegExp
  readonly show: RegExp
  /** Default: no finding about the lock, and no problem. */
  readonly doctor?: RegExp
  /** The reply has no `hint` unless this has one. */
  readonly dashboard: object
}

const requestMutex: Request = (locksmith, options) => locksmith.acquire(NAME, options)
const requestRead: Request = (locksmith, options) => locksmith.readWriteLock(NAME).read.acquire(options)
const hint = (pattern: RegExp) => ({ hint: expect.stringMatching(pattern) })

function createLimiter(locksmith: Locksmith, limits: object) {
  return createRateLimiter(locksmith, NAME, { windowMs: HOUR_MS, maxCalls: 100, ...limits })
}

function requestCall(limits: object): Request {
  return (locksmith, options) => createLimiter(locksmith, limits).using(options, noop)
}

/** Resolves when a call that never ends has started. */
function startEndlessCall(locksmith: Locksmith, limits: object): Promise<void> {
  return new Promise((started) => {
    const call = createLimiter(locksmith, limits).using(() => {
      started()
      return hang()
    })
    call.catch(noop)
  })
}

/** Keeps short jobs of two locksmiths queued. Resolves to a function that stops them. */
async function startJobs({ holder, other }: Scene, options: AcquireOptions): Promise<() => Promise<unknown>> {
  let isEnding = false
  const work = async (locksmith: Locksmith) => {
    while (!isEnding) await locksmith.using(NAME, options, (lock) => delay(200).then(() => lock.assertHeld()))
  }
  const jobs = Promise.all([holder, other].flatMap((locksmith) => [work(locksmith), work(locksmith), work(locksmith)]))
  jobs.catch(noop)
  await until(async () => (await holder.query({ name: NAME })).held.length > 0, PATIENT)
  return () => {
    isEnding = true
    return jobs
  }
}

/** How to begin a transaction, and how the manual finds and ends the oldest. */
const TRANSACTIONS = {
  postgres: {
    async begin({ url, cleanups }: Scene) {
      const client = new pg.Client(url).on('error', noop)
      await client.connect()
      cleanups.push(() => client.end())
      await client.query('BEGIN')
      return client
    },
    async end() {
      const [{ pid }] = await postgres.server.query(getGuideBlock('errors', 'PostgreSQL', 'sql'))
      await postgres.server.query(getGuideBlock('errors', 'PostgreSQL', 'sql', 1).replace('<pid>', pid))
    },
  },
  mariadb: {
    async begin({ url, cleanups }: Scene) {
      const connection = await mysql.createConnection(url)
      connection.on('error', noop)
      cleanups.push(() => connection.destroy())
      await connection.beginTransaction()
      return connection
    },
    async end() {
      const [{ id }] = await mariadb.server.query(getGuideBlock('errors', 'MySQL and MariaDB', 'sql'))
      await mariadb.server.query(getGuideBlock('errors', 'MySQL and MariaDB', 'sql', 1).replace('<id>', id))
    },
  },
  mongodb: {
    async begin({ url, cleanups }: Scene) {
      const client = new MongoClient(url)
      cleanups.push(() => client.close())
      const session = client.startSession()
      session.startTransaction()
      return session
    },
    async end() {
      const db = { adminCommand: (command: object) => mongodb.server.command(command) }
      const run = (index: number, lsid?: object) =>
        Function('db', 'lsid', `return ${getGuideBlock('errors', 'MongoDB', 'js', index)}`)(db, lsid)
      const { cursor } = await run(0)
      await run(1, cursor.firstBatch[0].lsid)
    },
  },
}

const GUARD = /open transaction that called guard\(\)/
const HUNG_HOLDER: Row = {
  reason: 'The holder hangs',
  produce: (scene) => scene.hold(scene.holder.acquire(NAME)).then(() => ({})),
  timeout: /is held by "holder"/,
  warning: /is held by "holder"/,
  show: /holds +holder.*hangs/s,
  dashboard: { held: [{ label: 'holder' }], ...hint(/hangs/) },
}
const SLOTS = {
  reason: 'As many calls are running as `concurrency` allows',
  timeout: /its concurrency is 1, and no call has ended.*"report:concurrency" is force-released/,
  show: /1 of 1 slot.*All slots are taken/s,
  dashboard: hint(/force-release the lock report:concurrency/),
}

const ROWS: readonly Row[] = [
  HUNG_HOLDER,
  { ...HUNG_HOLDER, store: 'sqlite' },
  {
    reason: 'The holder has crashed, is frozen or disconnected, or is near its `maxHoldMs`',
    async produce(scene) {
      await scene.runAndCrash(`await locksmith.acquire('${NAME}')`)
      return { remedy: ({ findings }) => scene.follow(findings) }
    },
    timeout: /is held by process \d+.*crashed/,
    show: /crashed/,
    doctor: /which has exited/,
    dashboard: hint(/crashed/),
  },
  {
    reason: '`minHoldMs` has not elapsed',
    produce: (scene) => scene.runAndCrash(`await locksmith.using('${NAME}', { minHoldMs: ${HOUR_MS} }, () => {})`).then(() => ({})),
    timeout: /minHoldMs/,
    show: /minHoldMs/,
    doctor: /intended if the holder has set minHoldMs/,
    dashboard: hint(/minHoldMs/),
  },
  {
    reason: 'The holder is waiting',
    async produce(scene) {
      const lock = await scene.hold(scene.other.acquire('stock'))
      scene.holder.using([NAME, 'stock'], noop).catch(noop)
      await waitForWaiters(scene.other, 'stock')
      return {
        async remedy() {
          expect(await scene.run('halocksmith show stock')).toMatch(/waits 1 +holder/)
          await lock.release()
        },
      }
    },
    timeout: /is held by "holder"/,
    show: /waits for another lock/,
    dashboard: hint(/waits for another lock/),
  },
  {
    reason: 'The caller waits for its own lock',
    produce: ({ holder }) =>
      new Promise((resolve) => {
        const section = holder.using(NAME, { reentrant: true }, () => {
          const request = AsyncResource.bind((_: Locksmith, options: AcquireOptions) => holder.using(NAME, options, noop))
          resolve({ request, retryWith: { reentrant: true } })
          return delay(HOUR_MS, undefined, { ref: false })
        })
        section.catch(noop)
      }),
    timeout: /waits for itself: set reentrant: true/,
    // The request that timed out shared this entry, which counts it until the next poll.
    show: /holds +holder.*\nwaits 1 (\(2 requests\))? +holder/,
    dashboard: { held: [{ label: 'holder' }], ...hint(/waits for/) },
  },
  {
    reason: 'A run has not released its lock',
    produce: (scene) => scene.runAndCrash(`await locksmith.acquire('${NAME}', { owner: 'run-1', ttlMs: ${HOUR_MS} })`).then(() => ({})),
    timeout: /is held by the owner "run-1" for \d+ s\. Retry later or increase waitMs$/,
    show: /held by owner run-1/,
    dashboard: { held: [{ owner: 'run-1' }] },
  },
  {
    reason: 'The run has requested its lock again',
    async produce({ holder }) {
      const request: Request = (locksmith, options) => locksmith.acquire(NAME, { owner: 'run-1', ttlMs: HOUR_MS, ...options })
      await request(holder, {})
      return { request, retryWith: { idempotent: true } }
    },
    timeout: /set idempotent: true/,
    show: /holds +owner run-1.*\nwaits 1 +owner run-1/,
    dashboard: { held: [{ owner: 'run-1' }] },
  },
  {
    reason: 'The writer waits for all readers',
    produce: (scene) => scene.hold(scene.holder.readWriteLock(NAME).read.acquire()).then(() => ({})),
    timeout: /A writer waits for all readers/,
    show: /A writer waits for all readers/,
    dashboard: hint(/A writer waits for all readers/),
  },
  {
    reason: 'The writer waits for all readers',
    variant: 'a later reader',
    async produce(scene) {
      await scene.hold(scene.holder.readWriteLock(NAME).read.acquire())
      scene.holder.using(NAME, noop).catch(noop)
      await waitForWaiters(scene.other, NAME)
      return { request: requestRead }
    },
    timeout: /behind a waiting writer$/,
    warning: /behind a waiting writer$/,
    show: /later readers wait behind it/,
    dashboard: hint(/later readers wait behind it/),
  },
  {
    reason: 'The first waiter does not fit yet, and later ones may not pass it',
    async produce(scene) {
      const semaphore = scene.holder.semaphore(NAME, 3)
      await scene.hold(semaphore.acquire())
      semaphore.using({ permits: 3 }, noop).catch(noop)
      await waitForWaiters(scene.other, NAME)
      return { request: (locksmith, options) => locksmith.semaphore(NAME, 3).acquire(options), retryWith: { priority: 1 } }
    },
    timeout: /an earlier request may need more/,
    show: /needs more permits than are free/,
    dashboard: hint(/needs more permits than are free/),
  },
  ...(['postgres', 'mariadb', 'mongodb'] as const).map(
    (store): Row => ({
      reason: 'A transaction that called `guard()` is still open',
      store,
      async produce(scene) {
        const lock = await scene.hold(scene.holder.acquire(NAME))
        await guard(lock, (await TRANSACTIONS[store].begin(scene)) as never)
        await scene.other.forceRelease(NAME)
        return {
          async remedy() {
            expect(await scene.run('halocksmith ls')).toContain('none (open transaction?)')
            expect(await scene.run(`halocksmith release ${NAME}`)).toMatch(GUARD)
            if (store === 'postgres') {
              const busy = /is busy\. Retry later\. If .* lists no holder, an open transaction/
              expect(await scene.run(`halocksmith run --no-wait ${NAME} -- true`)).toMatch(busy)
              expect(await scene.run(`halocksmith hold --no-wait --pid ${process.pid} ${NAME}`)).toMatch(busy)
              expect(await scene.run('halocksmith doctor')).toMatch(/^note +requests wait for lock "report"/m)
              expect(await scene.run('halocksmith top')).toContain('none (open transaction?)')
              for (const command of ['show', 'release'])
                expect(await scene.run(`halocksmith ${command} unused`)).toContain('\nIf requests for it still time out')
            }
            await TRANSACTIONS[store].end()
          },
        }
      },
      timeout: GUARD,
      warning: GUARD,
      show: GUARD,
      doctor: /^requests wait for lock .*\n.*guard\(\).*\n.*find and end the transaction: see docs\S+\.$/,
      dashboard: { holders: 0, canGuard: true, ...hint(GUARD) },
    }),
  ),
  {
    ...HUNG_HOLDER,
    variant: 'in a guarded transaction',
    store: 'postgres',
    async produce(scene) {
      const client = await TRANSACTIONS.postgres.begin(scene)
      await guard(await scene.hold(scene.holder.acquire(NAME)), client)
      return {
        async remedy({ shown }) {
          expect(await followManual(HUNG_HOLDER.reason, scene, shown)).toMatch(/^released.*\nNo waiter has acquired.*\nAn open transaction/)
          await client.query('ROLLBACK')
        },
      }
    },
  },
  ...(['redis', 'sqlite', 'mariadb'] as const).map(
    (store): Row => ({
      ...SLOTS,
      store,
      async produce(scene) {
        await startEndlessCall(scene.holder, { concurrency: 1 })
        return { request: requestCall({ concurrency: 1 }), remedy: ({ shown }) => scene.follow(shown) }
      },
      doctor: /halocksmith release .*report:concurrency/,
    }),
  ),
  {
    ...SLOTS,
    variant: 'after a crash',
    async produce(scene) {
      const limiter = `createRateLimiter(locksmith, '${NAME}', { windowMs: ${HOUR_MS}, maxCalls: 100, concurrency: 1 })`
      await scene.runAndCrash(`await ${limiter}.using(() => process.kill(process.pid, 'SIGKILL'))`)
      return { request: requestCall({ concurrency: 1 }) }
    },
    doctor: /"report:concurrency" is held by process \d+, which has exited/,
  },
  {
    reason: 'The quota is used up',
    variant: 'the waiting call has the only slot',
    async produce(scene) {
      const request = requestCall({ maxCalls: 1, concurrency: 1 })
      await request(scene.holder, {})
      return { request }
    },
    timeout: /1 of 1 calls are used.*increase waitMs$/,
    show: /^report: 1 of 1 call, 1 of 1 slot.*next in(?!.*hang)/s,
    dashboard: { rateLimiter: { calls: 1, maxCalls: 1 } },
  },
  {
    reason: 'A process has called `pause()`',
    async produce({ holder }) {
      await createLimiter(holder, {}).pause(HOUR_MS)
      return { request: requestCall({}) }
    },
    timeout: /: it is paused/,
    show: /paused for/,
    dashboard: { rateLimiter: { pausedMs: expect.toSatisfy((ms) => ms > 0) } },
  },
  ...[
    { reason: 'The quota is used up', maxCalls: 1, isPaused: false, timeout: /1 of 1 calls are used.*increase waitMs$/ },
    { reason: 'A process has called `pause()`', maxCalls: 100, isPaused: true, timeout: /it is paused.*increase waitMs$/ },
  ].map(
    ({ reason, maxCalls, isPaused, timeout }): Row => ({
      reason,
      variant: 'a running call has the only slot',
      async produce(scene) {
        const limits = { maxCalls, concurrency: 1 }
        await startEndlessCall(scene.holder, limits)
        if (isPaused) await createLimiter(scene.holder, limits).pause(HOUR_MS)
        return {
          request: requestCall(limits),
          async remedy() {
            const advice = await scene.run(`halocksmith release ${NAME}`)
            expect(advice).toMatch(/^.*To reset the rate limiter.*\n$/)
            const afterReset = await scene.follow(advice)
            expect(afterReset).toMatch(/all slots for \d.*Only if they hang/)
            await scene.follow(afterReset)
          },
        }
      },
      timeout,
      show: /^report: (?!.*hang)/s,
      dashboard: { rateLimiter: { slots: 1 } },
    }),
  ),
  {
    reason: 'Requests arrive faster than they finish',
    variant: 'of a limiter',
    moves: true,
    async produce(scene) {
      let callMs = 200
      const limiter = createLimiter(scene.holder, { windowMs: 5_000, maxCalls: 10_000, concurrency: 1 })
      const calls = Promise.all(Array.from({ length: 1_500 }, () => limiter.using(() => delay(callMs))))
      calls.catch(noop)
      return {
        request: (_, options) => limiter.using(options, noop),
        async remedy() {
          for (const command of ['release', 'reset'])
            expect(await scene.run(`halocksmith ${command} ${NAME}`)).not.toMatch(/hang|:concurrency/)
          callMs = 0
          await calls
        },
      }
    },
    timeout: /other calls were ahead.*increase waitMs$/,
    show: /^report: (?!.*hang)/s,
    dashboard: { rateLimiter: { concurrency: 1 } },
  },
  {
    reason: 'Requests with a higher priority go first',
    moves: true,
    async produce(scene) {
      scene.cleanups.push(await startJobs(scene, { priority: 5 }))
      await until(async () => (await scene.waiter.query({ name: NAME })).pending.length >= 2, PATIENT)
      return { request: (_, options) => scene.waiter.using(NAME, options, noop), retryWith: { priority: 6 } }
    },
    timeout: /had a higher priority/,
    show: /priority 5/,
    dashboard: { pending: expect.arrayContaining([expect.objectContaining({ priority: 5 })]) },
  },
  {
    reason: 'Requests arrive faster than they finish',
    moves: true,
    async produce(scene) {
      // The jobs of one locksmith hand the lock on locally.
      let jobMs = 500
      const runJob = () => scene.holder.using(NAME, (lock) => delay(jobMs).then(() => lock.assertHeld()))
      const jobs = Promise.all(Array.from({ length: 900 }, runJob))
      jobs.catch(noop)
      const hasOutlastedWatchdog = delay(2 * STALLED_MS)
      return {
        request: (_, options) => scene.holder.using(NAME, options, noop),
        async remedy() {
          await hasOutlastedWatchdog
          const replacements = { "'file:.locks'": `'${scene.url}', prefix: '${scene.prefix}'`, '3_600_000': `${2 * STALLED_MS}` }
          const watchdog = getGuideExample('inspecting-locks', 'Releasing a stuck lock', replacements)
          expect(await scene.runProgram(watchdog)).toBe('found 0 stuck holders\n')
          jobMs = 0
          await jobs
          expect(scene.warnings).toEqual([])
        },
      }
    },
    timeout: /went to requests that were earlier/,
    show: /^report\nSTATE.*\n((holds|waits) .*\n)+$/,
    dashboard: { name: NAME },
  },
  {
    reason: 'The store does not answer',
    store: 'stoppedRedis',
    async produce({ cleanups }) {
      const pid = stoppedRedis.server.pid as number
      const resume = () => process.kill(pid, 'SIGCONT')
      cleanups.push(resume)
      process.kill(pid, 'SIGSTOP')
      return { remedy: resume }
    },
    timeout: /no response/,
    warning: /The store is unreachable/,
    // The timeouts of the request and of the connection are both five seconds.
    show: /no response|connection timed out/,
    doctor: /no response|connection timed out/,
    dashboard: { error: expect.stringMatching(/no response/) },
  },
]

interface Wait extends Situation {
  readonly scene: Scene
  readonly request: Request
  /** Resolves when the holders are old enough for the tools' hints. */
  readonly aged: Promise<void>
  outcome: unknown
}

const waits = new Map<Row, Wait>()

/** Produces all situations before the first is checked, so that their holders age together. */
async function startWaits(): Promise<void> {
  for (const [index, row] of ROWS.entries()) {
    const scene = new Scene(STORES[row.store ?? 'redis'].url, `row${index}:`)
    const wait: Wait = { scene, request: requestMutex, ...(await row.produce(scene)), aged: delay(STALLED_MS + 100), outcome: 'waiting' }
    waits.set(row, wait)
    wait.request(scene.waiter, {}).then(
      () => (wait.outcome = 'started'),
      (error) => (wait.outcome = error),
    )
  }
}

/** Returns the text of the findings about the lock, and of all problems. */
async function runDoctor(scene: Scene): Promise<string> {
  const findings: Finding[] = JSON.parse(/^\[.*^\]/ms.exec(await scene.run('halocksmith doctor --json'))![0])
  const relevant = findings.filter(({ level, what }) => level === 'problem' || what.includes(`"${NAME}`))
  return relevant.flatMap(({ what, risk, remedy }) => [what, risk, remedy]).join('\n')
}

function followManual(reason: string, scene: Scene, shown: string): Promise<string> {
  const command = /`(halocksmith .+?)`/.exec(REMEDIES.get(reason)!)![1]!
  return scene.run(command.replace('NAME', NAME).replace('TOKEN', () => /\d{16}/.exec(shown)![0]))
}

describe('a waiting request', { timeout: 180_000 }, () => {
  let started: Promise<void> | undefined
  afterAll(() => Promise.all(Array.from(waits.values(), ({ scene }) => scene.close())))

  for (const row of ROWS) {
    test([row.reason, row.variant, row.store].filter(Boolean).join(', '), async () => {
      started ??= startWaits()
      await started
      const wait = waits.get(row)!
      const { scene, request } = wait
      await wait.aged

      // A timeout describes the holders only if the store lists them within 100 ms.
      const getTimeout = () => getRejection(request(scene.other, { waitMs: row.moves ? 2_000 : 50 }))
      await eventually(async () => expect((await getTimeout()).message).toMatch(row.timeout), { ...PATIENT, intervalMs: 250 })
      if (row.warning) await until(() => scene.warnings.some((message) => row.warning!.test(message)), PATIENT)

      const dashboard = await serve(createDashboard(scene.other))
      const [shown, findings, { body }] = await Promise.all([
        scene.run(`halocksmith show ${NAME}`),
        runDoctor(scene),
        send(`${dashboard}/locks.json?name=${NAME}`),
      ])
      expect(shown).toMatch(row.show)
      expect(findings).toMatch(row.doctor ?? /^$/)
      expect({ hint: undefined, ...body }).toMatchObject({ hint: undefined, ...row.dashboard })
      const { rows = [] } = (await send(`${dashboard}/locks.json`)).body
      const isStalled = rows.some(({ name, isStalled }: LockListRow) => name === NAME && isStalled)
      expect(isStalled, 'the list marks the locks that have a hint').toBe('hint' in row.dashboard)
      expect(wait.outcome).toBe('waiting')

      if (wait.retryWith === undefined) {
        await (wait.remedy === undefined ? followManual(row.reason, scene, shown) : wait.remedy({ shown, findings }))
        await eventually(() => expect(wait.outcome).toBe('started'), PATIENT)
      } else {
        expect(REMEDIES.get(row.reason)).toContain(Object.keys(wait.retryWith)[0])
        await request(scene.other, { waitMs: PATIENT.timeoutMs, ...wait.retryWith })
      }
      await scene.close()
    })
  }
})

test('a reentrant request that waits for the transaction of an earlier one says so', async ({ onTestFinished }) => {
  const scene = new Scene(postgres.url, 'reentrant:')
  onTestFinished(() => scene.close())
  const { holder } = scene
  const client = await TRANSACTIONS.postgres.begin(scene)
  await holder.using(NAME, { reentrant: true }, async () => {
    const first = holder.using(NAME, { reentrant: true }, (lock) => guard(lock, client))
    const second = getRejection(holder.using(NAME, { reentrant: true, waitMs: 1_000 }, noop))
    await first
    expect((await second).message).toContain('transaction that called guard() is still open')
  })
})

test("the rows are those of the manual's table", () => {
  expect(new Set(ROWS.map(({ reason }) => reason))).toEqual(new Set(REMEDIES.keys()))
})
