// Needs Temporal's server and SDK.
// Runs the checkout of docs/workflows.md and docs/workflow-engines.md on a Temporal server, with the packed package.
// The tests mostly wait for Temporal's timeouts, so they run concurrently, each with its own cart.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { Locksmith } from '../../src/index.js'
import { installApp } from '../package/install.js'
import { npm } from '../package/run.js'
import { getGuideBlock, getGuideExample, replaceInExample } from '../support/guides.js'
import { installConda, installPinned } from '../support/install.js'
import { useRedis } from '../support/servers/redis.js'
import { reservePort } from '../support/servers/server-setup.js'
import { eventually, until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'

type Settings = 'default' | 'advised'

const here = fileURLToPath(new URL('.', import.meta.url))
const POLLING = { timeoutMs: 90_000, intervalMs: 100 }
const redis = useRedis({ shared: true })
const children: ChildProcess[] = []
const events: { runId: string; event: string }[] = []
let dir: string
let address: string
let locksmith: Locksmith
/** Temporal's `Client`. Its types are not installed with the project. */
let client: any
let cartCount = 0

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'halocksmith-temporal-'))
  const [bin, sdk, packed] = await Promise.all([
    installConda('temporalio-cli=1.7.0'),
    installPinned(here),
    npm(join(here, '../..'), 'pack', '--json', '--pack-destination', dir),
  ])
  await installApp(dir, join(dir, JSON.parse(packed)[0].filename))
  symlinkSync(join(sdk, '@temporalio'), join(dir, 'node_modules/@temporalio'))
  const load = createRequire(join(dir, 'package.json'))
  locksmith = load('halocksmith').createLocksmith({ url: redis.url })

  const port = await reservePort()
  address = `127.0.0.1:${port}`
  const flags = ['--headless', '--ip=127.0.0.1', `--port=${port}`, '--dynamic-config-value=frontend.enableServerVersionCheck=false']
  children.push(spawn(join(bin, 'temporal'), ['server', 'start-dev', ...flags], { stdio: 'ignore' }))
  const { Client, Connection } = load('@temporalio/client')
  client = new Client({ connection: await eventually(() => Connection.connect({ address }), POLLING) })
})

afterAll(async () => {
  await Promise.allSettled([locksmith?.close(), client?.connection.close()])
  await Promise.all(children.map(kill))
  rmSync(dir, { recursive: true, force: true })
})

async function kill(child: ChildProcess): Promise<void> {
  if (child.kill('SIGKILL')) await once(child, 'exit')
}

/** Starts the page's worker, with shorter timeouts. Both settings limit the attempts, because a run could not time out otherwise. */
async function startWorker(settings: Settings, taskQueue: string): Promise<ChildProcess> {
  const workflowChanges = { "'30s'": "'12s'", ...(settings === 'default' && { "cancellationType: 'WAIT_CANCELLATION_COMPLETED',": '' }) }
  const workerChanges = {
    ', waitMs: 10_000': settings === 'default' ? '' : ', waitMs: 4_000',
    "'checkout'": `'${taskQueue}'`,
    'import { charge,': 'import { observeSteps, charge,',
    'const worker =': 'observeSteps(steps)\nconst worker =',
    'await worker.run()': "process.send({ event: 'ready' })\nawait worker.run()",
  }
  const files = {
    'shop.mjs': read('test/temporal/shop.mjs'),
    'steps.mjs': getGuideExample('workflows', 'A checkout'),
    'workflows.mjs': getGuideExample('workflow-engines', 'Temporal', workflowChanges),
    'worker.mjs': replaceInExample(getGuideBlock('workflow-engines', 'Temporal', 'js', 1), workerChanges, 'worker.mjs'),
  }
  mkdirSync(join(dir, taskQueue), { recursive: true })
  for (const [name, code] of Object.entries(files)) writeFileSync(join(dir, taskQueue, name), code)

  const env = { ...process.env, REDIS_URL: redis.url, TEMPORAL_ADDRESS: address }
  const worker = spawn(process.execPath, [join(taskQueue, 'worker.mjs')], { cwd: dir, env, stdio: ['ignore', 'ignore', 'pipe', 'ipc'] })
  children.push(worker)
  let stderr = ''
  worker.stderr!.on('data', (chunk) => (stderr += chunk))
  worker.on('message', (message: (typeof events)[number]) => events.push(message))
  return new Promise((resolve, reject) => {
    worker.once('message', () => resolve(worker)).once('close', () => reject(new Error(`the worker exited: ${stderr}`)))
  })
}

/** Starts a run, and resolves once it waits for a cart that another run holds, or holds the cart and pays. */
async function startRun(taskQueue: string, state: 'waits' | 'holds', options: object = {}) {
  const cartId = ++cartCount
  const name = `cart:${cartId}`
  const blocker = state === 'waits' ? await locksmith.acquire(name, { owner: 'another-run', ttlMs: 600_000 }) : undefined
  const handle = await client.workflow.start('checkOut', { taskQueue, workflowId: name, args: [cartId], ...options })
  const runId: string = handle.firstExecutionRunId
  const getEvents = () => events.filter((entry) => entry.runId === runId).map(({ event }) => event)
  const count = (suffix: string) => getEvents().filter((event) => event.endsWith(suffix)).length
  await until(async () => (blocker ? (await locksmith.query({ name })).pending.length : count('charging')), POLLING)
  return {
    runId,
    handle,
    getEvents,
    query: () => locksmith.query({ name }),
    freeCart: async () => void (await blocker?.release()),
    approvePayment: () => writeFileSync(join(dir, runId), ''),
    untilEvent: (event: string, times = 1) => until(() => count(event) >= times, { ...POLLING, description: event }),
    untilAttemptsEnded: () => until(() => count('started') === count('ended'), POLLING),
    async getFinalStatus(): Promise<string> {
      await Promise.allSettled([handle.result()])
      return (await handle.describe()).status.name
    },
  }
}

const FREE = { held: [], pending: [] }

describe.concurrent.each(['default', 'advised'] as const)('with the %s settings', (settings) => {
  const killedQueue = `${settings}-killed`
  let workerToKill: ChildProcess

  beforeAll(async () => {
    await startWorker(settings, settings)
    workerToKill = await startWorker(settings, killedQueue)
  })

  test('a run waits for the cart, pays and releases it', async () => {
    const run = await startRun(settings, 'waits')
    run.approvePayment()
    await run.freeCart()
    expect(await run.getFinalStatus()).toBe('COMPLETED')
    expect(await run.query()).toMatchObject(FREE)
  })

  test.for([
    ['is canceled', 'waits'],
    ['is canceled', 'holds'],
    ['times out', 'waits'],
    ['times out', 'holds'],
  ] as const)('a run that %s while it %s leaves no lock', async ([ending, state]) => {
    const run = await startRun(settings, state)
    if (ending === 'is canceled') await run.handle.cancel()
    // The worst moment for the cart to become free: the last step has found no lock, and an attempt may still wait.
    await run.untilEvent('release ended')
    await run.freeCart()
    // A canceled run that awaits its attempt ends with that attempt's error.
    expect(await run.getFinalStatus()).toBe(ending === 'is canceled' && settings === 'default' ? 'CANCELLED' : 'FAILED')
    await run.untilAttemptsEnded()
    expect(await run.query()).toMatchObject(FREE)
    if (settings === 'advised')
      expect(run.getEvents().lastIndexOf('reserve ended')).toBeLessThan(run.getEvents().indexOf('release started'))
  })

  test('another worker finishes the runs of a killed one, and leaves no lock', async () => {
    const holding = await startRun(killedQueue, 'holds')
    const [waiting, canceled] = await Promise.all([startRun(killedQueue, 'waits'), startRun(killedQueue, 'waits')])
    const { fencingToken } = (await holding.query()).held[0]!
    await kill(workerToKill)
    await canceled.handle.cancel()
    await Promise.all([waiting.freeCart(), canceled.freeCart()])
    waiting.approvePayment()
    await startWorker(settings, killedQueue)

    await holding.untilEvent('charging', 2)
    expect((await holding.query()).held).toMatchObject([{ owner: holding.runId, fencingToken }])
    holding.approvePayment()
    for (const run of [holding, waiting, canceled]) {
      expect(await run.getFinalStatus()).toMatch(run === canceled ? /CANCELLED|FAILED/ : 'COMPLETED')
      expect(await run.query()).toMatchObject(FREE)
    }
  })

  test.for(['TERMINATED', 'TIMED_OUT'])('a run that the server ends as %s keeps its lock, as the page warns', async (status) => {
    const run = await startRun(settings, 'holds', status === 'TIMED_OUT' ? { workflowRunTimeout: '30s' } : {})
    if (status === 'TERMINATED') await run.handle.terminate()
    expect(await run.getFinalStatus()).toBe(status)
    await run.untilAttemptsEnded()
    expect((await run.query()).held).toMatchObject([{ owner: run.runId }])
  })
})
