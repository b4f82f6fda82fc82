import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'vitest'
import { read } from '../tidy/project-files.js'
import { getRuntimeCommand, getSqliteDriver, RUNTIMES } from './command.js'
import { createProject } from './project.js'
import { run } from './run.js'

const [, example = ''] = /^```js.*\n([\s\S]*?)^```/m.exec(read('README.md')) ?? []

/** The first steps of a new user, on every runtime. */
export function testFirstSteps(app: string): void {
  test.concurrent.for(RUNTIMES)("the README's first example runs on %s", async (runtime, { expect }) => {
    const project = await createProject(app, getSqliteDriver(runtime))
    await writeFile(join(project, 'first.mjs'), example)
    expect(await run(project, ...getRuntimeCommand(runtime, true), 'first.mjs')).toBe('Only one process at a time runs this.\n')
  })

  test.concurrent.for(RUNTIMES)('import and require give the same exports on %s', async (runtime, { expect }) => {
    expect(await run(app, ...getRuntimeCommand(runtime, true), 'exports.mjs')).toBe('done\n')
  })
}
