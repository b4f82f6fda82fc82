import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { processState } from '../../../scripts/processes.mjs'
import { type CliCall, MAIN, useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `halocksmith run` with commands that it may not send signals to, such as those behind `sudo`. */

const redis = useRedis()
const { call, shell } = useCli(redis)

/** Only root can start programs of others. It has to do without the right to signal them, as in many containers. */
beforeEach(({ skip }) => skip(process.getuid?.() !== 0, 'not applicable: needs root'))
const WITHOUT_KILL = `exec setpriv --bounding-set=-kill --inh-caps=-kill '${process.execPath}' '${MAIN}'`
const RUN = `${WITHOUT_KILL} run`
const AS_OTHER = 'setpriv --reuid=65534 --regid=65534 --clear-groups'

/** Whoever works as another user finds the file there. */
let end: string
beforeEach(() => {
  const folder = mkdtempSync(join(tmpdir(), 'halocksmith-others-'))
  chmodSync(folder, 0o755)
  end = join(folder, 'end')
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
})
/** What no call may end is ended here. */
const workers = new Set<number>()
afterEach(() => {
  for (const pid of workers) if (processState(pid) !== 'gone') process.kill(pid, 'SIGKILL')
  workers.clear()
})
/** Works until it is told to end by the file. */
const work = () => `sh -c 'echo "works $$"; until [ -e ${end} ]; do sleep 0.1; done; exit 7'`

const isBusy = async () => (await call('run', '--no-wait', 'x', '--', 'true')).code === 1
async function pidOf(running: CliCall): Promise<number> {
  const pid = Number(await running.prints(/works (\d+)/))
  workers.add(pid)
  return pid
}
const HELD = /process \d+ belongs to another user, and can't be sent signals: the lock is kept until it has ended/g

test.each(['SIGTERM', 'SIGINT'] as const)('after %s the lock is kept until the command has ended, and one is told why', async (signal) => {
  const running = shell(`${RUN} x -- ${AS_OTHER} ${work()}`)
  await pidOf(running)
  running.child.kill(signal)
  await running.prints(HELD)
  running.child.kill(signal)
  expect(await isBusy()).toBe(true)
  writeFileSync(end, '')
  const { code, err } = await running.ended
  expect({ code, told: err.match(HELD)?.length }).toEqual({ code: 7, told: 1 })
  expect(await isBusy()).toBe(false)
})

test('SIGTERM to the group spares it, and one is told why', async () => {
  const running = shell(`exec setsid ${RUN.slice('exec '.length)} x -- ${AS_OTHER} ${work()}`)
  await pidOf(running)
  // By somebody who has no more rights.
  await shell(`exec setpriv --bounding-set=-kill --inh-caps=-kill /bin/kill -TERM -- -${running.pid}`).ended
  await running.prints(HELD)
  expect(await isBusy()).toBe(true)
  writeFileSync(end, '')
  expect(await running.ended).toMatchObject({ code: 7 })
})

test('a script ends by SIGTERM: the lock is kept until its children of another user have ended', async () => {
  const running = shell(`${RUN} x -- sh -c "$SCRIPT"`, { env: { SCRIPT: `${AS_OTHER} ${work()}; echo never` } })
  const pid = await pidOf(running)
  running.child.kill('SIGTERM')
  await running.prints(HELD)
  expect({ isBusy: await isBusy(), state: processState(pid) }).toEqual({ isBusy: true, state: 'running' })
  writeFileSync(end, '')
  expect(await running.ended).toMatchObject({ signal: 'SIGTERM', out: expect.not.stringContaining('never') })
})

describe('a lock that is lost', () => {
  test('the call ends when the command has, and says that others may enter', async () => {
    const running = shell(`${RUN} --grace 0 x -- ${AS_OTHER} ${work()}`)
    const pid = await pidOf(running)
    await call('release', '--yes', 'x')
    await running.prints(/belongs to another user, and can't be sent signals: it runs on, and others may enter beside it/)
    // SIGKILL, which comes next, changes nothing either.
    await new Promise((resolve) => setTimeout(resolve, 1_000))
    expect({ code: running.child.exitCode, state: processState(pid) }).toEqual({ code: null, state: 'running' })
    writeFileSync(end, '')
    expect(await running.ended).toMatchObject({ code: 75 })
  })

  test('with --lead the command is not started beside the one that runs on', async () => {
    const running = shell(`${RUN} --lead --grace 0 x -- ${AS_OTHER} ${work()}`)
    const pid = await pidOf(running)
    await call('release', '--yes', 'x')
    await running.prints(/others may enter/)
    expect(await isBusy()).toBe(false)
    writeFileSync(end, '')
    await until(() => running.out.match(/works/g)?.length === 2, { what: 'it was started again', timeoutMs: 20_000 })
    expect(processState(pid)).toBe('gone')
    expect(await running.ended).toMatchObject({ code: 7 })
  })
})

test('hold says that it can’t end another user’s script, and keeps the lock until its end', async () => {
  const script = shell(`exec ${AS_OTHER} ${work()}`)
  const pid = await pidOf(script)
  const { code, err } = await shell(`${WITHOUT_KILL} hold x --pid ${pid}`).ended
  expect(code).toBe(0)
  expect(err).toContain(`process ${pid} belongs to another user, and can't be ended`)
  expect(await isBusy()).toBe(true)
  writeFileSync(end, '')
  await until(async () => !(await isBusy()), { what: 'the lock is released' })
})
