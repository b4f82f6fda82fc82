import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { processState } from '../../../scripts/servers/processes.mjs'
import { CLI_MAIN, type CliProcess, useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `halocksmith run` with commands that it has no permission to signal, such as commands run through `sudo`. */

const redis = useRedis()
const { call, shell } = useCli(redis)

/** Only root can start processes as another user. It drops CAP_KILL here, as in many containers, so that it cannot signal them. */
beforeEach(({ skip }) => skip(process.getuid?.() !== 0, 'not applicable: needs root'))
const WITHOUT_KILL = `exec setpriv --bounding-set=-kill --inh-caps=-kill '${process.execPath}' '${CLI_MAIN}'`
const RUN = `${WITHOUT_KILL} run`
const AS_OTHER = 'setpriv --reuid=65534 --regid=65534 --clear-groups'

/** The file whose creation stops the command. It is in a directory that the other user can read. */
let stopFile: string
beforeEach(() => {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-others-'))
  chmodSync(dir, 0o755)
  stopFile = join(dir, 'end')
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
})
/** Commands that the CLI has no permission to kill. They are killed after each test. */
const commandPids = new Set<number>()
afterEach(() => {
  for (const pid of commandPids) if (processState(pid) !== 'gone') process.kill(pid, 'SIGKILL')
  commandPids.clear()
})
/** Runs until the stop file exists. */
const work = () => `sh -c 'echo "works $$"; until [ -e ${stopFile} ]; do sleep 0.1; done; exit 7'`

const isBusy = async () => (await call('run', '--no-wait', 'x', '--', 'true')).code === 1
async function readPid(running: CliProcess): Promise<number> {
  const pid = Number(await running.waitForOutput(/works (\d+)/))
  commandPids.add(pid)
  return pid
}
const CANNOT_SIGNAL = /process \d+ belongs to another user and cannot be signaled\. Holding the lock until it exits/g

test.each(['SIGTERM', 'SIGINT'] as const)(
  'after %s, holds the lock until the command has exited and prints the reason once',
  async (signal) => {
    const running = shell(`${RUN} x -- ${AS_OTHER} ${work()}`)
    await readPid(running)
    running.child.kill(signal)
    await running.waitForOutput(CANNOT_SIGNAL)
    running.child.kill(signal)
    expect(await isBusy()).toBe(true)
    writeFileSync(stopFile, '')
    const { code, err } = await running.exited
    expect({ code, warnings: err.match(CANNOT_SIGNAL)?.length }).toEqual({ code: 7, warnings: 1 })
    expect(await isBusy()).toBe(false)
  },
)

test('after SIGTERM to the process group, holds the lock for the surviving command and prints the reason', async () => {
  const running = shell(`exec setsid ${RUN.slice('exec '.length)} x -- ${AS_OTHER} ${work()}`)
  await readPid(running)
  // The sender does not have CAP_KILL either.
  await shell(`exec setpriv --bounding-set=-kill --inh-caps=-kill /bin/kill -TERM -- -${running.pid}`).exited
  await running.waitForOutput(CANNOT_SIGNAL)
  expect(await isBusy()).toBe(true)
  writeFileSync(stopFile, '')
  expect(await running.exited).toMatchObject({ code: 7 })
})

test('when SIGTERM kills a script, holds the lock until its children of another user have exited', async () => {
  const running = shell(`${RUN} x -- sh -c "$SCRIPT"`, { env: { SCRIPT: `${AS_OTHER} ${work()}; echo never` } })
  const pid = await readPid(running)
  running.child.kill('SIGTERM')
  await running.waitForOutput(CANNOT_SIGNAL)
  expect({ isBusy: await isBusy(), state: processState(pid) }).toEqual({ isBusy: true, state: 'running' })
  writeFileSync(stopFile, '')
  expect(await running.exited).toMatchObject({ signal: 'SIGTERM', out: expect.not.stringContaining('never') })
})

describe('when the lock is lost', () => {
  test('warns that other processes may acquire the lock, and exits when the command does', async () => {
    const running = shell(`${RUN} --grace 0 x -- ${AS_OTHER} ${work()}`)
    const pid = await readPid(running)
    await call('release', '--yes', 'x')
    await running.waitForOutput(
      /belongs to another user and cannot be signaled\. It is still running, and another process may acquire the lock/,
    )
    // The SIGKILL that follows has no effect either.
    await new Promise((resolve) => setTimeout(resolve, 1_000))
    expect({ code: running.child.exitCode, state: processState(pid) }).toEqual({ code: null, state: 'running' })
    writeFileSync(stopFile, '')
    expect(await running.exited).toMatchObject({ code: 75 })
  })

  test('with --lead, does not restart the command while the previous one is still running', async () => {
    const running = shell(`${RUN} --lead --grace 0 x -- ${AS_OTHER} ${work()}`)
    const pid = await readPid(running)
    await call('release', '--yes', 'x')
    await running.waitForOutput(/another process may acquire/)
    expect(await isBusy()).toBe(false)
    writeFileSync(stopFile, '')
    await until(() => running.out.match(/works/g)?.length === 2, { description: 'the command has restarted', timeoutMs: 20_000 })
    expect(processState(pid)).toBe('gone')
    expect(await running.exited).toMatchObject({ code: 7 })
  })
})

test('hold warns that it cannot kill another user’s script, and holds the lock until the script exits', async () => {
  const script = shell(`exec ${AS_OTHER} ${work()}`)
  const pid = await readPid(script)
  const { code, err } = await shell(`${WITHOUT_KILL} hold x --pid ${pid}`).exited
  expect(code).toBe(0)
  expect(err).toContain(`process ${pid} belongs to another user and cannot be terminated`)
  expect(await isBusy()).toBe(true)
  writeFileSync(stopFile, '')
  await until(async () => !(await isBusy()), { description: 'the lock is released' })
})
