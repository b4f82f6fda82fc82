import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeEach, expect, inject, test } from 'vitest'
import { read } from '../tidy/tree.js'
import { requireRedis } from './required-servers.js'
import { run } from './run.js'

// What docs/web-locks.md has for code that calls `navigator.locks`, on each version of Node.js: from 21 on they have a `navigator`, and from 24 on one
// with locks.

const redis = requireRedis()
beforeEach(() => {
  process.env.REDIS_URL = redis.url
})

/** The lines between those that make the locksmith and those that use it. */
const [, shown = ''] = /^const locksmith = .*\n((?:.+\n)*.*\bnavigator\b.*\n)\n/m.exec(read('docs/web-locks.md')) ?? []

const USE = `
async function main() {
  const other = createLocksmith({ url: process.env.REDIS_URL })
  const held = await navigator.locks.request('report', async () => (await other.query()).held)
  console.log(held.map(({ name }) => name).join())
  await other.close()
  await locksmith.close()
}
main()`

const HEADS = {
  mjs: "import { createLocksmith } from 'halocksmith'",
  cjs: "const { createLocksmith } = require('halocksmith')",
}

test.each([20, 22, 24, 26] as const)('navigator.locks is that of all processes on Node.js %i', async (version) => {
  expect(shown).toContain("'locks'")
  for (const [ending, head] of Object.entries(HEADS)) {
    const file = join(inject('app'), `navigator-${version}.${ending}`)
    const made = 'const locksmith = createLocksmith({ url: process.env.REDIS_URL })'
    await writeFile(
      file,
      [head, made, `if (!process.version.startsWith('v${version}.')) throw new Error(process.version)`, shown, USE].join('\n'),
    )
    expect(await run(inject('app'), inject('runtimes')[`Node.js ${version}`], file)).toBe('report\n')
  }
})
