// Runs the tests that docs/workflows.md shows, against the page's steps.

import { expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { usePrograms } from '../support/processes/programs.js'
import { writeExampleProject } from './example-project.js'

const startProgram = usePrograms()

async function runTests(replacements: Record<string, string> = {}) {
  const cwd = createTempDir()
  writeExampleProject(cwd, {
    'steps.mjs': getGuideExample('workflows', 'A checkout', replacements),
    'steps.test.mjs': getGuideExample('workflows', 'Testing'),
  })
  const { exited, lines } = startProgram(process.execPath, ['--test-reporter=tap', 'steps.test.mjs'], { cwd })
  return { ...(await exited), results: lines.filter((line) => /^(not )?ok /.test(line)).map((line) => line.startsWith('ok')) }
}

test("the page's tests pass", async () => {
  expect(await runTests()).toEqual({ code: 0, stderr: '', results: [true, true] })
})

test.for([
  ['does not release the lock', { 'while (true)': 'while (false)' }, [false, true]],
  [
    'writes with a new lock',
    { 'save(lock, cartId, { paid_by': "save(await locksmith.acquire('other', { owner: runId, idempotent: true }), cartId, { paid_by" },
    [false, false],
  ],
] as const)("the page's tests fail if a step %s", async ([, replacements, results]) => {
  expect(await runTests(replacements)).toMatchObject({ code: 1, results })
})
