// Needs rclone and FUSE.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { expect, onTestFinished, test } from 'vitest'
import { runWithEnv } from '../package/run.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { installConda } from '../support/install.js'
import { until } from '../support/util/until.js'

const locate = (path: string): string => fileURLToPath(new URL(path, import.meta.url))

/** Mounts an object store in memory until the test finishes, and returns the directory of a bucket. */
async function mountBucket(): Promise<string> {
  const dir = createTempDir('fuse')
  const { dev } = statSync(dir)
  const rclone = spawn(join(await installConda('rclone=1.73.3'), 'rclone'), ['mount', ':memory:', dir, '--config', '/dev/null'])
  const closed = once(rclone, 'close')
  let log = ''
  rclone.stderr.on('data', (text) => (log += text))
  onTestFinished(async () => {
    rclone.kill()
    await closed
  })
  await until(() => rclone.exitCode !== null || statSync(dir).dev !== dev, { timeoutMs: 60_000 })
  if (rclone.exitCode !== null) throw new Error(`rclone needs /dev/fuse and fusermount3 (Debian's fuse3) to mount:\n${log}`)
  mkdirSync(join(dir, 'bucket'))
  return join(dir, 'bucket')
}

test('excludes processes and recovers from crashes on a FUSE mount of object storage', async () => {
  const file = join(createTempDir('bundle'), 'lockfile.cjs')
  await build({
    input: locate('../package/app/lockfile.mjs'),
    platform: 'node',
    resolve: { alias: { 'halocksmith/lockfile': locate('../../dist/lockfile/index.mjs') } },
    output: { file, format: 'cjs', codeSplitting: false },
  })
  expect(await runWithEnv({ LOCKFILE_MOUNT: 'object-storage' }, await mountBucket(), process.execPath, file)).toBe('done\n')
})
