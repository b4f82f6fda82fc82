// Compiles the JavaScript files that users copy as strict TypeScript. test/temporal and test/sdks compile those that need their packages.

import { beforeAll, expect, test } from 'vitest'
import { locatePackage } from '../package/project.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideBlock, getGuideExample } from '../support/guides.js'
import { writeExampleProject } from './example-project.js'
import { addTypes, findTypeErrors, getTypedEngineFile, getTypedLimiter, getTypedSteps } from './type-errors.js'

const packageDirs: Record<string, string> = {}

// The first run installs the packages.
beforeAll(async () => {
  for (const name of ['@verrou/core', 'bullmq', 'node-cron', 'postgres']) packageDirs[name] = await locatePackage(name)
}, 600_000)

function compile(files: Record<string, string>): Promise<string[]> {
  const dir = createTempDir()
  writeExampleProject(dir, {}, packageDirs)
  return findTypeErrors(dir, files)
}

test('the files compile with the types that their pages name', async () => {
  const bullmqTypes = "import type { FlowJob, Job } from 'bullmq'\n"
  const worker = getTypedEngineFile('BullMQ', 0, {
    'processJob(job)': 'processJob(job: Job<Run, void, keyof typeof steps>)',
    'job.processedOn': 'job.processedOn!',
  })
  const checkout = getTypedEngineFile('BullMQ', 1, {
    'checkOut(cartId, runId)': 'checkOut(cartId: number, runId: string)',
    '(name, options, ...children)': '(name: string, options: object, ...children: FlowJob[])',
  })
  const hotReload = addTypes(getGuideExample('http-servers', 'Hot reload').concat('// The global'), 'http-servers', {
    '// The global': 'declare global { var locksmith: Locksmith | undefined }',
  })
  const errors = await compile({
    'limiter.mts': getTypedLimiter(),
    'steps.mts': getTypedSteps(),
    'worker.mts': worker + bullmqTypes,
    'checkout.mts': checkout + bullmqTypes,
    'shop.mts': getTypedEngineFile('Temporal', 2),
    'locksmith.mts': `${hotReload}\nimport type { Locksmith } from 'halocksmith'`,
    'migrate.mts': getGuideExample('migrations', 'Migrating before the server starts'),
    'provider.mts': getGuideBlock('rate-limits', 'Calling a model', 'js', 1),
    'nightly.mts': getGuideExample('scheduled-jobs', 'A nightly job'),
    'shutdown.mts': getGuideExample('graceful-shutdown', 'Finishing the running job'),
    'leader.mts': getGuideExample('leader-election', 'Running a task on the leader'),
    'slow-leader.mts': getGuideExample('leader-election', 'Slow shutdown'),
  })
  expect(errors).toEqual([])
})

test("the other recipes need only types for the parameters of the application's functions", async () => {
  const ask = addTypes(getGuideExample('rate-limits', 'Calling a model'), 'rate-limits', {
    'process.env.MODEL_URL': 'process.env.MODEL_URL!',
    'response.json()': 'response.json() as Promise<Reply>',
  })
  const errors = await compile({
    'ask.mts': `${ask}type Reply = { choices: { message: { content: string } }[] }`,
    'backend.mts': 'export declare const Backend: any, CREATE_TABLE: string',
    'conformance.mts': getGuideExample('custom-stores', 'Testing a store'),
    'coordinator.mts': getGuideExample('other-libraries', 'Coordinator for node-cron'),
    'failing-open.mts': getGuideExample('failing-open', 'Continuing without the lock'),
    'gpus.mts': getGuideExample('semaphores', 'Assigning a GPU'),
    'handler.mts': getGuideExample('serverless', 'A handler'),
    'order.mts': getGuideExample('locks', 'Protecting a resource'),
    'queue.mts': getGuideExample('queue-workers', 'A limit per customer'),
    'scheduler.mts': getGuideExample('scheduled-jobs', 'Scheduling with node-cron'),
    'token.mts': getGuideExample('single-flight', 'Token refresh'),
    'verrou.mts': getGuideExample('other-libraries', 'Lock providers for frameworks'),
    'webhooks.mts': getGuideExample('webhooks', 'Webhook deduplication'),
  })
  const isUntypedParameter = (error: string) => /error TS(7006|7031):/.test(error)
  expect(errors.filter((error) => !isUntypedParameter(error))).toEqual([])
  expect(errors).not.toEqual([])
})
