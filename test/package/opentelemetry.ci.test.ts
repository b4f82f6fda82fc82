import { expect, inject, test } from 'vitest'
import { createProject } from './project.js'
import { runNode } from './run.js'

/** Enables the instrumentation with an old version of the OpenTelemetry API. */
async function runWithApiVersion(version: string): Promise<string> {
  const project = await createProject(inject('app'), [`opentelemetry-api-${version} as @opentelemetry/api`])
  const program = `import { HalocksmithInstrumentation, instrumentLocks } from 'halocksmith/opentelemetry'
    for (const use of [instrumentLocks, () => new HalocksmithInstrumentation().enable()]) {
      try { use(); console.log('works') } catch (error) { console.log(error.message) }
    }`
  return runNode(project, '--input-type=module', '-e', program)
}

test('metrics work with version 1.3 of the API', async () => {
  expect(await runWithApiVersion('1.3')).toBe('works\nworks\n')
})

test('rejects an older API version and names the minimum version', async () => {
  expect(await runWithApiVersion('1.2')).toMatch(/^(@opentelemetry\/api must be version 1\.3 or later: .*\n){2}$/)
})
