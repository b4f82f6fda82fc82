/** The recipes of the manual: how each example becomes a program of a fleet, and what its page promises. */

import { read } from '../tidy/project-files.js'
import type { Checks } from './checks.js'
import type { Fleet } from './fleet.js'
import type { Entry } from './journal.js'
import { sendRequests } from './load-balancer.js'
import { RATE, startProvider } from './provider.js'
import { checkRateLimit } from './rate-limit-checks.js'
import { checkWorkflow, drainRuns } from './workflow-checks.js'

/** Returns a code block of the manual, with its placeholders replaced. A JavaScript example also gets the fleet's store. */
export type GetExample = (page: string, heading: string, replacements?: Record<string, string>, language?: string, index?: number) => string

export interface RecipeServer {
  /** Tells the processes its address. */
  readonly env: NodeJS.ProcessEnv
  close(): void
}

export interface Recipe {
  readonly name: string
  /** By file name. `main.mts` is compiled to `main.mjs`. */
  getFiles(getExample: GetExample): Record<string, string>
  /** Default: `node main.mjs`. */
  readonly command?: string
  /** Makes the recipe a script that each host starts at this interval. */
  readonly tickMs?: number
  /** Pinned in test/package. Recipes with different versions of a package have their own `node_modules`. */
  readonly packages?: readonly string[]
  /** The `Locksmith` instances in one process, including that of `renewInThread`. Default: 1. */
  readonly locksmithCount?: number
  /** The page limits the time of a shutdown, also in an outage. */
  readonly limitsShutdown?: true
  /** Starts a server that the recipe calls. It runs from before the first process until after the last. */
  startServer?(fleet: Fleet): Promise<RecipeServer>
  /** Runs until `signal` aborts. The processes are stopped when it has resolved. */
  sendTraffic?(fleet: Fleet, signal: AbortSignal): Promise<void>
  check(checks: Checks): void
  /** Errors, warnings and exits that the page describes. */
  isExpected?(entry: Entry, checks: Checks): boolean
}

/** Stands for the day of a nightly job. */
const INTERVAL_MS = 4_000
export const CRON_INTERVAL_MS = 15_000
const TOKEN_KEEP_MS = 4_000
/** A failure ends these processes, and starting one costs more than anything else here. */
const RARE_FAILURES = 'locksmith, failureRate: 0.015'

function checkExclusive(checks: Checks): void {
  checks.neverMoreThan(() => 1)
  checks.noJobCutOff()
}

const isOversizedResult = ({ code, text }: Entry) => code === 'ONCE_RESULT' || (code === 'LOCK_ONCE_FAILED' && /its result/.test(`${text}`))

/** BullMQ fails a job whose worker was killed twice. It reports that when a worker next takes the job from the queue. */
function hasStalledTwice({ atMs, text }: Entry, checks: Checks): boolean {
  return text === 'job stalled more than allowable limit' && checks.select('kill').filter((kill) => kill.atMs < atMs).length >= 2
}

function createHttpRecipe(name: string, heading: string, pinned: string): Recipe {
  const work = 'async (lock) => (await fleet.work(lock.name, { locksmith }), `report ${params.id}`)'
  return {
    name,
    getFiles: (getExample) => ({
      'main.mjs': getExample('http-servers', heading, { '() => `report ${params.id}`': work, 3000: 'fleet.port' }),
    }),
    packages: [pinned],
    sendTraffic: sendRequests,
    check: checkExclusive,
  }
}

/** Returns the example for node-cron, with a job that fills the queue of the workers. */
function createScheduler(getExample: GetExample): string {
  const work = "await fleet.work('cron:exports', { locksmith })"
  const customers = "['ann', 'ann', 'ann', 'ann', 'bob']"
  return getExample('scheduled-jobs', 'Scheduling with node-cron', {
    '86_400_000': `${INTERVAL_MS}`,
    '0 3 * * *': `*/${INTERVAL_MS / 1_000} * * * * *`,
    'console.error(error)': 'fleet.recordError(error)',
    'const shutdown =': `import { Queue } from 'bullmq'
      const queue = new Queue('exports', { connection: { url: process.env.REDIS_URL } })
      const shutdown =`,
    'cron:report': 'cron:exports',
    'await delay(500, undefined, { signal })': work,
    "console.log('report sent')": `const jobs = ${customers}.map((customerId) => ({ name: 'export', data: { customerId } }))
      await Promise.race([queue.addBulk(jobs), once(signal, 'abort')])
      signal.throwIfAborted()`,
    'locksmith.close()': 'Promise.all([queue.close(), locksmith.close()])',
  })
}

export const RECIPES: readonly Recipe[] = [
  {
    name: 'scheduled',
    getFiles: (getExample) => ({
      'main.mjs': getExample('scheduled-jobs', 'A nightly job', {
        '86_400_000': `${INTERVAL_MS}`,
        // The promise also holds for a user who does return the result.
        "console.log('running the nightly job')": "return fleet.work('cron:nightly', { locksmith })",
        'await nightly()': `await fleet.repeat(${INTERVAL_MS}, nightly)`,
      }),
    }),
    check(checks) {
      checkExclusive(checks)
      checks.oncePerInterval('cron:nightly', INTERVAL_MS)
    },
    isExpected: isOversizedResult,
  },
  {
    name: 'crontab',
    tickMs: CRON_INTERVAL_MS,
    command: '. ./crontab.sh',
    getFiles(getExample) {
      const interval = `--prefix crontab: --ttl 6s --grace 1s --every ${CRON_INTERVAL_MS / 1_000}s`
      const crontab = getExample('cli', 'Cron job on several hosts', { '--every 24h': interval }, 'crontab')
      return {
        // A process group stands for a host, which is killed or paused as a whole. timeout would start another group.
        'crontab.sh': `exec ${/^0 3 \* \* \* (.*)$/m.exec(crontab)?.[1]?.replace(' timeout ', ' timeout --foreground ')}`,
        'report.sh': '#!/bin/sh\nexec node report.mjs',
        'report.mjs': `process.on('SIGTERM', () => {
            fleet.record('lost', { name: 'nightly', text: 'the command was terminated' })
            process.exit(1)
          })
          await fleet.work('nightly')`,
      }
    },
    check(checks) {
      checkExclusive(checks)
      checks.oncePerInterval('nightly', CRON_INTERVAL_MS)
      const manualIds = checks.select('manual').map(({ id }) => id)
      // A process that waits through an outage reports it.
      for (const exit of checks.select('exit').filter(({ id }) => !manualIds.includes(id))) {
        const hasReason = checks.wasDisturbedSince(exit, 70_000)
        if (exit.code === 0 && exit.text !== '' && !hasReason) checks.fail('cron would send mail', exit)
      }
    },
    // 69: SQLite was blocked after the grant, before the lock had its lease. The command is not started then.
    isExpected: (entry, checks) => (entry.code === 69 || entry.code === 75) && checks.isDisturbed(entry),
  },
  {
    name: 'token',
    getFiles: (getExample) => ({
      'main.mjs': getExample('single-flight', 'Token refresh', {
        "console.log('requesting a token')": `const note = randomUUID()\n await fleet.work('api-token', { locksmith, note })`,
        'randomUUID(), expires_in: 3_600': `note, expires_in: ${60 + TOKEN_KEEP_MS / 1_000}`,
        "const token = await getToken()\nconsole.log('token', token.access_token)": `await fleet.repeat(1_000, async () => {
          const token = await getToken()
          fleet.record('used', { note: token.access_token })
          if (token.access_token > '5') return // The provider has revoked the other tokens.
          ${getExample('single-flight', 'Cache invalidation')}
          fleet.record('used', { note: newToken.access_token })
        })`,
      }),
    }),
    check(checks) {
      checkExclusive(checks)
      checks.notRepeated('a valid token was replaced', ({ start, end }) =>
        `${start.note}` > '5' ? (end as Entry).atMs + TOKEN_KEEP_MS : 0,
      )
      for (const use of checks.select('used')) {
        const issuedAtMs = checks.jobs.find(({ start }) => start.note === use.note)?.end?.atMs ?? 0
        if (use.atMs > issuedAtMs + 60_000 + TOKEN_KEEP_MS && !checks.isDisturbed(use)) checks.fail('an expired token was used', use)
      }
    },
  },
  {
    name: 'webhooks',
    getFiles: (getExample) => ({
      'main.mjs': getExample('webhooks', 'Webhook deduplication', {
        "console.log('handling', event.id)": 'return fleet.work(`webhook:${event.id}`, { locksmith })',
        // Every instance receives each event twice.
        "await Promise.all([onWebhook({ id: 'evt_1' }), onWebhook({ id: 'evt_1' })])":
          'await fleet.repeat(1_000, (tick) => onWebhook({ id: Math.floor(tick / 2) }))',
      }),
    }),
    check(checks) {
      checkExclusive(checks)
      checks.notRepeated('an event was handled twice', () => Number.POSITIVE_INFINITY)
    },
  },
  {
    name: 'leader',
    limitsShutdown: true,
    getFiles: (getExample) => ({
      'main.mjs': getExample('leader-election', 'Running a task on the leader', {
        "console.log('leading')": `await fleet.work('leader', { ${RARE_FAILURES}, signal: lock.signal })`,
        '1_000': '10',
      }),
    }),
    // This leader is interrupted at once.
    check: (checks) => checks.neverMoreThan(() => 1),
  },
  {
    name: 'slow-leader',
    getFiles: (getExample) => ({
      'main.mjs': getExample('leader-election', 'Slow shutdown', {
        "console.log('batch started')": '',
        'delay(5_000)': `fleet.work('leader', { ${RARE_FAILURES} })`,
        "console.log('batch finished')": '',
      }),
    }),
    check: checkExclusive,
  },
  {
    name: 'semaphore',
    getFiles: (getExample) => ({
      'main.mjs': getExample('semaphores', 'Limiting concurrency', {
        "'encoders', 2": "'encoders', fleet.limit",
        "console.log('begin', file)\n  await delay(100)\n  console.log('end', file)": "return fleet.work('encoders', { locksmith })",
        "await Promise.all(['a.mov', 'b.mov', 'c.mov'].map((file) => ": 'await (fleet.repeat(2_000, (file) => ',
      }),
    }),
    check(checks) {
      const [change] = checks.select('limit')
      checks.neverMoreThan(({ atMs }) => (change !== undefined && atMs > change.atMs ? 3 : 2))
      checks.noJobCutOff()
    },
  },
  {
    name: 'rate-limit',
    getFiles: (getExample) => ({
      'main.mjs': getExample('rate-limits', 'Calling a model', {
        'createRateLimiter(': `((locksmith, name) => fleet.observeLimiter(createRateLimiter(locksmith, name, ${JSON.stringify(RATE)})))(`,
        // The queue can be longer than the time that a process has to exit.
        'ask(prompt) {': 'ask(prompt, signal) {',
        'waitMs: 300_000': 'waitMs: 40_000, signal',
        'await Promise.all(prompts.map(async (prompt) => console.log(await ask(prompt))))': `await fleet.repeat(500, async (tick, signal) => {
          await ask(prompts[tick % prompts.length].repeat(1 + (tick % 50)), signal)
          await fleet.work('model', { locksmith })
        })`,
      }),
    }),
    startServer: startProvider,
    check(checks) {
      checks.noJobCutOff()
      checkRateLimit(checks)
    },
    isExpected: (entry, checks) =>
      /refused five attempts/.test(`${entry.text}`) || (/fetch failed/.test(`${entry.text}`) && checks.isDisturbed(entry)),
  },
  {
    name: 'migration',
    locksmithCount: 2,
    tickMs: 20_000,
    getFiles: (getExample) => ({
      // Migration tools are often run with execSync(), which here can outlast the lease.
      'main.mjs': getExample('migrations', 'Migrating before the server starts', {
        "console.log('applying pending migrations')": "await fleet.work('migration', { maxBlockMs: 1.5 * fleet.options.ttlMs })",
      }),
    }),
    check: checkExclusive,
    isExpected: ({ code, text }) => code === 'NO_EFFECT' && /SQLite/.test(`${text}`),
  },
  {
    name: 'shutdown',
    limitsShutdown: true,
    getFiles: (getExample) => ({
      'main.mjs': getExample('graceful-shutdown', 'Finishing the running job', {
        "['first', 'second', 'third']": 'fleet.countForever()',
        "console.log(job, 'started')": '',
        'delay(500, undefined, { signal: lock.signal })': `fleet.work('jobs', { ${RARE_FAILURES}, signal: lock.signal })`,
        "console.log(job, 'finished')": '',
      }),
    }),
    check: checkExclusive,
  },
  createHttpRecipe('express-4', 'Express', 'express-4 as express'),
  createHttpRecipe('express-5', 'Express', 'express-5 as express'),
  createHttpRecipe('fastify', 'Fastify', 'fastify'),
  {
    name: 'nestjs',
    packages: ['@nestjs/common', '@nestjs/core', '@types/node'],
    getFiles(getExample) {
      const replacements = {
        'import { currentLock,':
          "import type { Locksmith } from 'halocksmith'\ndeclare const fleet: any\nimport { InjectLocksmith, currentLock,",
        'class Invoices {': 'class Invoices {\n  constructor(@InjectLocksmith() private readonly locksmith: Locksmith) {}',
        'of [1, 2, 3]': 'of [1]',
        'console.log(`invoice ${id}, page ${page}`)': '',
        'sleep(200)': 'fleet.work(`invoice:${id}`, { locksmith: this.locksmith, signal: currentLock().signal })',
        // Jobs keep arriving during the shutdown.
        'await app.get(Invoices).send(42)\n  await app.close()': `for (let id = 0; ; id = 1 - id) {
          await app.get(Invoices).send(id).catch(fleet.recordError)
          await sleep(100)
        }`,
      }
      return { 'main.mts': getExample('nestjs', 'Locking a method', replacements, 'ts') }
    },
    check: checkExclusive,
    // Nest ends the process with the signal that it received.
    isExpected: (entry, checks) => checks.wasStopped(entry) && (entry.code === 'SIGTERM' || entry.code === 'LOCK_CLOSED'),
  },
  {
    name: 'queue',
    locksmithCount: 2,
    packages: ['bullmq', 'node-cron'],
    getFiles: (getExample) => ({
      'main.mjs': "await Promise.all([import('./worker.mjs'), import('./scheduler.mjs')])",
      'worker.mjs': getExample('queue-workers', 'A limit per customer', {
        'delay(500, undefined, { signal: lock.signal })': 'fleet.work(lock.name, { locksmith, signal: lock.signal, note: job.id })',
        "worker.on('error', console.error)": `worker.on('error', fleet.recordError).on('failed', (job, error) => {
          fleet.recordError(error)
          fleet.record('failed', { note: job.id, text: error.message })
        })`,
      }),
      'scheduler.mjs': createScheduler(getExample),
    }),
    check(checks) {
      checks.neverMoreThan(({ name }) => (name === 'cron:exports' ? 1 : 2))
      checks.noJobCutOff()
      checks.oncePerInterval('cron:exports', INTERVAL_MS)
      const started = new Set(checks.jobs.map(({ start }) => start.note))
      if (!started.has('1')) checks.fail('the first job of the queue did not run')
      for (const entry of checks.select('failed')) if (!started.has(entry.note)) checks.fail('a job failed without having run', entry)
    },
    // BullMQ has its own lock on a job, which a pause can outlast.
    isExpected: (entry, checks) => entry.type === 'error' && (checks.isDisturbed(entry) || hasStalledTwice(entry, checks)),
  },
  {
    name: 'workflow',
    packages: ['bullmq', 'ioredis', 'postgres'],
    getFiles: (getExample) => ({
      'main.mjs': "await Promise.all([import('./worker.mjs'), import('./checkout.mjs')])",
      'carts.mjs': read('test/recipes/carts.mjs'),
      'steps.mjs': getExample('workflows', 'A checkout'),
      'worker.mjs': getExample('workflow-engines', 'BullMQ', {
        'import { createSteps }': "import { closeCarts, observeSteps, postgresArguments } from './carts.mjs'\nimport { createSteps }",
        '20_000': '3_000',
        'concurrency: 10': 'concurrency: 10, lockDuration: 6_000, stalledInterval: 2_000',
        'postgres(process.env.DATABASE_URL)': 'postgres(...postgresArguments)',
        'WHERE id = ${cartId}': ', version = version + 1 WHERE id = ${cartId} RETURNING version',
        'steps = createSteps({ locksmith, charge, save })': 'runAttempt = observeSteps(createSteps, { locksmith, save }, sql)',
        'steps[job.name](job.data, signal)': 'runAttempt(job, signal)',
        "worker.on('error', console.error)": `worker.on('error', fleet.recordError).on('failed', (job, { code, message }) => {
          const fields = { run: job.data.runId, step: job.name, code, text: message }
          fleet.record('attempt failed', fields)
          if (job.finishedOn) fleet.record('gave up', fields)
        })`,
        'locksmith.close(), ': 'locksmith.close(), closeCarts(), ',
      }),
      'checkout.mjs': getExample(
        'workflow-engines',
        'BullMQ',
        {
          "import { randomUUID } from 'node:crypto'": "import { startRuns } from './carts.mjs'",
          '5_000': '500',
          // The release outlasts the longest outage, as on the page.
          'attempts: 120': 'attempts: 1_200',
          'checkOut(7, randomUUID())': 'startRuns(checkOut)',
        },
        'js',
        1,
      ),
    }),
    sendTraffic: drainRuns,
    check: checkWorkflow,
    // BullMQ has its own lock on a job, which a pause can outlast.
    isExpected: (entry, checks) => entry.type === 'error' && checks.isDisturbed(entry),
  },
]
