import { expect, inject, test } from 'vitest'
import { createProject } from './project.js'
import { runNode } from './run.js'

/** Beside a version of OpenTelemetry's API that a program has had for years. */
async function beside(version: string): Promise<string> {
  const folder = await createProject(inject('app'), [`opentelemetry-api-${version} as @opentelemetry/api`])
  const program = `import { HalocksmithInstrumentation, instrumentLocks } from 'halocksmith/opentelemetry'
    for (const use of [instrumentLocks, () => new HalocksmithInstrumentation().enable()]) {
      try { use(); console.log('works') } catch (error) { console.log(error.message) }
    }`
  return runNode(folder, '--input-type=module', '-e', program)
}

test('metrics work with version 1.3 of the API', async () => {
  expect(await beside('1.3')).toBe('works\nworks\n')
})

test('an older version is refused, with the one that is needed', async () => {
  expect(await beside('1.2')).toMatch(/^(@opentelemetry\/api must be version 1\.3 or later: .*\n){2}$/)
})
