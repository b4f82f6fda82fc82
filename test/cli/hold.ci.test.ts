import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { PATIENT_REPLIES, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** `halocksmith hold` in bash scripts. Other shells and stores are tested in test/cli/hold-shells.ci.test.ts. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const HOLD_LINE = 'halocksmith hold x || exit'

test('holds the lock until the script exits, and does not keep its output open afterwards', async () => {
  const triggerFile = join(process.env.HALOCKSMITH_RUN_DIR!, `end-${process.pid}`)
  const script = shell(`${HOLD_LINE}; echo ready; until [ -e "${triggerFile}" ]; do sleep 0.1; done; echo done`)
  await script.waitForOutput(/ready/)
  expect(await shell('halocksmith hold -nE 9 x || exit; echo never').exited).toMatchObject({
    code: 9,
    out: '',
    err: expect.stringContaining('busy'),
  })
  const next = start(['run', 'x', '--', 'echo', 'next'])
  await until(async () => (await redis.keys('*:queue')).length === 1, { description: 'the second command is queued', timeoutMs: 20_000 })
  writeFileSync(triggerFile, '')
  expect(await script.exited).toEqual({ code: 0, signal: null, out: 'ready\ndone\n', err: '' })
  expect(await next.exited).toMatchObject({ code: 0, out: 'next\n' })
  await redis.expectOnlyTokens()
})

test('excludes a script with the same process ID on another host', async () => {
  // One script stands for both. Its first call reports another host name.
  const preload = join(createTempDir('host'), 'other-host.cjs')
  writeFileSync(preload, "require('node:os').hostname = () => 'other-host'")
  const script = shell(`NODE_OPTIONS='--require "${preload}"' ${HOLD_LINE}; halocksmith hold -n x; echo "code $?"`, PATIENT_REPLIES)
  expect(await script.exited).toMatchObject({ out: 'code 1\n', err: expect.stringContaining('is busy: other-host:') })
})

test('terminates the script when the lock is lost, and prints the reason', async () => {
  // Uses a real pipe, as created by a shell.
  const script = shell(`(${HOLD_LINE}; echo ready; sleep 60; echo never) 2>&1 | cat`)
  await script.waitForOutput(/ready/)
  await call('release', '--yes', 'x')
  expect((await script.exited).out).toMatch(/^ready\nhalocksmith: terminating the script: Lock "x" was lost.*\n$/)
})
