import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeEach, expect, inject, test } from 'vitest'
import { read } from '../tidy/project-files.js'
import { requireRedis } from './required-servers.js'
import { run } from './run.js'

// Runs the `navigator.locks` snippet from docs/web-locks.md on each Node.js version. Node.js 21 added `navigator`, and 24 added
// `navigator.locks`.

const redis = requireRedis()
beforeEach(() => {
  process.env.REDIS_URL = redis.url
})

/** The lines between the creation of the locksmith and its first use. */
const [, snippet = ''] = /^const locksmith = .*\n((?:.+\n)*.*\bnavigator\b.*\n)\n/m.exec(read('docs/web-locks.md')) ?? []

const USE = `
async function main() {
  const other = createLocksmith({ url: process.env.REDIS_URL })
  const held = await navigator.locks.request('report', async () => (await other.query()).held)
  console.log(held.map(({ name }) => name).join())
  await other.close()
  await locksmith.close()
}
main()`

const IMPORTS = {
  mjs: "import { createLocksmith } from 'halocksmith'",
  cjs: "const { createLocksmith } = require('halocksmith')",
}

test.each([20, 22, 24, 26] as const)('navigator.locks uses the shared store on Node.js %i', async (version) => {
  expect(snippet).toContain("'locks'")
  for (const [extension, importLine] of Object.entries(IMPORTS)) {
    const file = join(inject('app'), `navigator-${version}.${extension}`)
    const createLine = 'const locksmith = createLocksmith({ url: process.env.REDIS_URL })'
    await writeFile(
      file,
      [importLine, createLine, `if (!process.version.startsWith('v${version}.')) throw new Error(process.version)`, snippet, USE].join(
        '\n',
      ),
    )
    expect(await run(inject('app'), inject('runtimes')[`Node.js ${version}`], file)).toBe('report\n')
  }
})
