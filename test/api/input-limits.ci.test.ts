import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { read } from '../tidy/project-files.js'

// An input is refused before it reaches the store, so these tests need only one store.

const PRELUDE = `
  import { createLocksmith, lockNameForPath } from 'halocksmith'
  import lockfile from 'halocksmith/lockfile'
  import { MemoryStore } from 'halocksmith/memory'

  const locksmith = createLocksmith({ store: new MemoryStore(), ttlMs: 600_000 })
  const huge = 'x'.repeat(100_000_000)
  const createNames = (length) => Array.from({ length }, (_, index) => 'row:' + index)
`

async function runWithSmallHeap(program: string): Promise<string> {
  const args = ['--max-old-space-size=256', '--input-type=module', '--eval', `${PRELUDE}\n${program}`]
  const cwd = fileURLToPath(new URL('../..', import.meta.url))
  return (await promisify(execFile)(process.execPath, args, { cwd, env: {} })).stdout
}

test.each([
  ['locksmith.acquire(huge)', 512],
  ["locksmith.acquire('a', { owner: huge })", 512],
  ["createLocksmith({ url: 'file:.locks', prefix: huge })", 512],
  ['createLocksmith({ store: new MemoryStore(), name: huge })', 256],
  ["createLocksmith({ url: 'file:' + huge })", 65_536],
  ["locksmith.acquire('a', { metadata: { huge } })", 4_096],
  ['locksmith.acquire(createNames(1_000_000))', 20_000],
  ["locksmith.acquire(createNames(20_001), { owner: 'job', idempotent: true })", 20_000],
  ['locksmith.locks.request(huge, () => {})', 1_048_576],
  ['locksmith.restore(huge)', 33_554_432],
  ['lockNameForPath(huge)', 32_767],
  ['lockfile.lock(huge)', 32_767],
  ["lockfile.lock('missing', { metadata: { huge } })", 1_048_576],
  ["lockfile.lock('missing', { metadata: { file: Buffer.alloc(huge.length) } })", 1_048_576],
])('with a heap of 256 MB, %s is refused with the limit that the manual states', async (call, limit) => {
  const output = await runWithSmallHeap(`try { await ${call} } catch ({ code, message }) { console.log(code, message) }`)
  const code = call.startsWith('lockfile') ? 'ERR_INVALID_ARG_VALUE' : 'LOCK_OPTION'
  expect(output).toMatch(new RegExp(`^${code} .*at most ${limit} .{0,200}\n$`))
  expect(read('docs/limits.md')).toContain(`| ${limit.toLocaleString('en-US')}`)
})

test('binary data is refused as metadata before its keys are listed', async () => {
  const program = "await locksmith.acquire('a', { metadata: Buffer.alloc(huge.length) }).catch(({ code }) => console.log(code))"
  expect(await runWithSmallHeap(program)).toBe('LOCK_OPTION\n')
})

test('a lock with the most names can be nested and restored in that heap', { timeout: 180_000 }, async () => {
  const output = await runWithSmallHeap(`
    const names = createNames(20_000)
    const serialized = await locksmith.using(names, { reentrant: true }, async (lock) => {
      await locksmith.using(names, { reentrant: true }, () => {})
      return lock.serialize()
    })
    const lock = await locksmith.restore(serialized)
    console.log(JSON.stringify([lock.names.length, await lock.release()]))`)
  expect(output).toBe('[20000,{"released":true}]\n')
})
