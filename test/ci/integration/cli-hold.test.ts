import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `halocksmith hold`, in scripts of bash. Other shells and stores are in test/matrix/integration/cli-hold.test.ts. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const LINE = 'halocksmith hold x || exit'

test('a script has the lock until it ends, and nobody waits for its output after that', async () => {
  const end = join(process.env.HALOCKSMITH_RUN_FOLDER!, `end-${process.pid}`)
  const script = shell(`${LINE}; echo ready; until [ -e "${end}" ]; do sleep 0.1; done; echo done`)
  await script.prints(/ready/)
  expect(await shell('halocksmith hold -nE 9 x || exit; echo never').ended).toMatchObject({
    code: 9,
    out: '',
    err: expect.stringContaining('busy'),
  })
  const next = start(['run', 'x', '--', 'echo', 'next'])
  await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
  writeFileSync(end, '')
  expect(await script.ended).toEqual({ code: 0, signal: null, out: 'ready\ndone\n', err: '' })
  expect(await next.ended).toMatchObject({ code: 0, out: 'next\n' })
  await redis.expectOnlyTokens()
})

test('the script is ended when the lock is lost, and says why', async () => {
  // By a pipe, as a shell makes it.
  const script = shell(`(${LINE}; echo ready; sleep 60; echo never) 2>&1 | cat`)
  await script.prints(/ready/)
  await call('release', '--yes', 'x')
  expect((await script.ended).out).toMatch(/^ready\nhalocksmith: ending the script: the lock "x" was lost.*\n$/)
})
