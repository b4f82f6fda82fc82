import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect } from 'vitest'
import { getGuideExample, getGuideSection, replaceInExample } from '../support/guides.js'

const root = fileURLToPath(new URL('../..', import.meta.url))

/** Runs a program, and expects it to print `Acquired` without a warning. */
export async function expectToAcquire(program: string, env: Record<string, string> = {}): Promise<void> {
  const options = { cwd: root, env: { ...process.env, ...env }, timeout: 50_000 }
  const output = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], options)
  expect(output).toEqual({ stdout: 'Acquired\n', stderr: '' })
}

/** Runs the example under "Setup" on a store's page with another URL, also with the entry point that the page names. */
export async function expectSetupToAcquire(page: string, url: string): Promise<void> {
  const program = getGuideExample(page, 'Setup').replace(/url: '.*?'/, () => `url: ${JSON.stringify(url)}`)
  await expectToAcquire(program)
  const [, entryPoint] = /import from `(.+?)`/.exec(getGuideSection(page, 'Setup')) ?? []
  await expectToAcquire(replaceInExample(program, { "'halocksmith'": `'${entryPoint}'` }, `the setup of docs/${page}.md`))
}

/** Completes an example that only creates `locksmith`. */
export const toProgram = (example: string): string => `import { createLocksmith } from 'halocksmith'
  ${example}
  await locksmith.using('invoice:42', { waitMs: 10_000 }, () => console.log('Acquired'))
  await locksmith.close()`
