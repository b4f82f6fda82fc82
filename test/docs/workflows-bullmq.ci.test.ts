// Runs the checkout of docs/workflows.md with BullMQ and PostgreSQL, and the page's commands. test/recipes runs it in a fleet.

import { beforeAll, expect, test } from 'vitest'
import { locatePackage } from '../package/project.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideBlock, getGuideExample, replaceInExample } from '../support/guides.js'
import { usePrograms } from '../support/processes/programs.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { copyPackage, getEnginePackages, writeExampleProject } from './example-project.js'
import { createShell, expectTranscript } from './transcripts.js'

const redis = useRedis()
// Without fsync, a grace period would follow a restart.
const postgres = usePostgres({ settings: { fsync: 'on' } })
const startProgram = usePrograms()
const HEADING = 'BullMQ'
const CHARGE = 'delay(500, undefined, { signal })'
let queueCount = 0

// The first run installs the package.
beforeAll(() => locatePackage('bullmq'), 600_000)

interface CheckoutOptions {
  readonly runChanges?: Record<string, string>
  readonly beforeWorker?: (database: string) => Promise<void>
}

/** Creates the table, starts the run `run-42`, and then the worker. */
async function startCheckout(workerChanges: Record<string, string> = {}, options: CheckoutOptions = {}) {
  const cwd = createTempDir()
  const queue = { "'checkout'": `'checkout-${++queueCount}'` }
  const runChanges = { ...queue, 'randomUUID())': "'run-42')", '5_000': '50', ...options.runChanges }
  const files = {
    'steps.mjs': getGuideExample('workflows', 'A checkout'),
    'worker.mjs': getGuideExample('workflow-engines', HEADING, { ...queue, ...workerChanges }),
    'checkout.mjs': replaceInExample(getGuideBlock('workflow-engines', HEADING, 'js', 1), runChanges, 'checkout.mjs'),
  }
  const packageDirs: Record<string, string> = { halocksmith: copyPackage(cwd) }
  for (const name of getEnginePackages(HEADING)) packageDirs[name] = await locatePackage(name)
  writeExampleProject(cwd, files, packageDirs)
  const name = `checkout_${queueCount}`
  await postgres.run(`CREATE DATABASE ${name}`)
  const env = { DATABASE_URL: postgres.server.url({ database: name }), REDIS_URL: redis.url }

  const run = createShell(startProgram, { cwd, env })
  const [createTable = '', startRun = ''] = getGuideBlock('workflow-engines', HEADING, 'sh').split(/(?<!\\)\n/)
  await run(`${createTable} && ${startRun}`)
  await options.beforeWorker?.(name)
  const worker = startProgram(process.execPath, ['worker.mjs'], { cwd, env })
  return {
    run,
    worker,
    untilCompleted: (step: string) => until(() => worker.lines.includes(`run-42 ${step}`), { timeoutMs: 40_000 }),
    getCarts: () => postgres.server.query('SELECT * FROM carts', [], { database: name }),
    getHolders: async () => JSON.parse((await run('npx halocksmith ls --json --url $DATABASE_URL')).join('')).held,
  }
}

test('a run pays for the cart and releases it, and the worker exits after SIGTERM', async () => {
  const { worker, untilCompleted, getCarts, getHolders } = await startCheckout()
  await untilCompleted('release')
  expect(worker.lines).toEqual(['run-42 reserve', 'run-42 pay', 'run-42 release'])
  expect(await getCarts()).toEqual([{ id: 7, reserved_by: 'run-42', paid_by: 'run-42' }])
  expect(await getHolders()).toEqual([])
  worker.signal('SIGTERM')
  expect(await worker.exited).toEqual({ code: 0, stderr: '' })
})

test('the worker survives a restart of PostgreSQL during a guarded transaction, and the run finishes', async () => {
  const { server } = postgres
  const blockWrites = async (database: string) => {
    const session = await server.connect({ database })
    await session.query('BEGIN; LOCK TABLE carts')
  }
  // The attempts must outlast the restart, however slow the machine is.
  const options = { runChanges: { 'attempts: 3': 'attempts: 1000' }, beforeWorker: blockWrites }
  const { worker, untilCompleted, getCarts, getHolders } = await startCheckout({}, options)
  const findBlockedWrites = () => server.query("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'UPDATE carts%'")
  await until(async () => (await findBlockedWrites()).length > 0, { timeoutMs: 40_000 })

  await server.stop()
  await server.start()

  await untilCompleted('release')
  expect(await getCarts()).toEqual([{ id: 7, reserved_by: 'run-42', paid_by: 'run-42' }])
  expect(await getHolders()).toEqual([])
  worker.signal('SIGTERM')
  expect(await worker.exited).toMatchObject({ code: 0 })
})

test.for([
  ['pay times out', { [CHARGE]: 'new Promise(() => {})', '20_000': '2_000' }, ['run-42 reserve', 'run-42 release']],
  ['reserve fails after it has acquired the lock', { 'UPDATE carts': 'UPDATE absent' }, ['run-42 release']],
] as const)('the lock is released if %s in every attempt', async ([, changes, completed]) => {
  const { worker, untilCompleted, getCarts, getHolders } = await startCheckout(changes)
  await untilCompleted('release')
  expect(worker.lines).toEqual(completed)
  expect(await getCarts()).toMatchObject([{ paid_by: null }])
  expect(await getHolders()).toEqual([])
})

test("the command line shows the lock of a killed worker's run as on the page, and releases it", async () => {
  const { run, worker, untilCompleted, getHolders } = await startCheckout({ [CHARGE]: 'new Promise(() => {})' })
  await untilCompleted('reserve')
  worker.signal('SIGKILL')
  const heading = "Finding and releasing a run's lock"
  await expectTranscript(run, 'workflows', heading)
  await run(`${getGuideBlock('workflows', heading, 'sh').trim()} --yes`)
  expect(await getHolders()).toEqual([])
})
