// Needs Wine.

import { describe, test } from 'vitest'
import { until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'
import { CLI, useWine } from './wine.js'

// The packed package on Node.js for Windows, under Wine. Wine 8 has no PowerShell and no `taskkill /t`, and its cmd.exe expands `%` more
// than once. test/unit/cli/process/windows.test.ts covers the code that depends on those.

const createDirectory = useWine()
/** A waiter warns about a long wait if the machine is slow. */
const HOLDER = ['node', '--disable-warning=HALOCKSMITH_WAITING', '..\\holder.mjs'] as const
const WORKING = /working (\d+)/

/** A directory with shortcuts for the lock `x`. */
function setUp() {
  const dir = createDirectory()
  const cli = (...args: string[]) => dir.start('node', CLI, ...args)
  const show = async () => JSON.parse((await cli('show', '--json', 'x').exited).output)
  return {
    ...dir,
    cli,
    show,
    waitUntil: (condition: (lock: any) => boolean) => until(async () => condition(await show()), { timeoutMs: 60_000, intervalMs: 250 }),
    async kill(pid: string | number) {
      const { code, output } = await dir.start('taskkill', '/f', '/pid', String(pid)).exited
      if (code !== 0) throw new Error(`taskkill exited with code ${code}: ${output}`)
    },
    /** Waits for the lock, and then prints whether a process is still running. */
    runNext: (pid: string) => cli('run', '--wait', '2m', 'x', '--', 'node', '..\\is-working.mjs', pid).exited,
  }
}

describe.concurrent('the library', () => {
  test("runs the README's first example", async ({ expect }) => {
    const { write, start } = setUp()
    write('first.mjs', /^```js.*\n([\s\S]*?)^```/m.exec(read('README.md'))?.[1])
    expect(await start('node', 'first.mjs').exited).toEqual({ code: 0, output: 'Only one process at a time runs this.\n' })
  })

  test('hands a lock off to a waiting process, and ls lists both', async ({ expect }) => {
    const { write, start, cli, waitUntil } = setUp()
    const holder = start(...HOLDER)
    const pid = await holder.waitForOutput(WORKING)
    const waiter = start(...HOLDER)
    await waitUntil(({ pending }) => pending.length === 1)
    expect(await cli('ls').exited).toEqual({ code: 0, output: expect.stringMatching(`\nx +\\S+:${pid} .* until exit +1 `) })
    write('end')
    for (const { exited } of [holder, waiter]) expect(await exited).toEqual({ code: 0, output: expect.stringMatching(/^working \d+\n$/) })
  })

  test('lets waiters exit while the holder is blocked', async ({ expect }) => {
    const { write, start } = setUp()
    const header = "import { createLocksmith } from 'halocksmith'\nconst open = () => createLocksmith({ url: 'file:.locks' })\n"
    write(
      'waiters.mjs',
      `${header}const wait = (locksmith) => locksmith.acquire('x', { waitMs: 1_000 }).catch(() => locksmith.close())
      await Promise.all(Array.from({ length: 6 }, open).map(wait))
      console.log('connecting:', process.getActiveResourcesInfo().filter((type) => type.includes('Connect')).length)`,
    )
    write(
      'blocked.mjs',
      `${header}import { execFileSync } from 'node:child_process'
      await open().using('x', () => execFileSync(process.execPath, ['--no-warnings', 'waiters.mjs'], { stdio: 'inherit' }))`,
    )
    expect(await start('node', 'blocked.mjs').exited).toEqual({ code: 0, output: 'connecting: 0\n' })
  })

  test('passes the lock of a killed holder to the waiter', async ({ expect }) => {
    const { write, start, kill, show, waitUntil } = setUp()
    const pid = await start(...HOLDER).waitForOutput(WORKING)
    const waiter = start(...HOLDER)
    await waitUntil(({ pending }) => pending.length === 1)
    await kill(pid)
    const nextPid = Number(await waiter.waitForOutput(WORKING))
    expect(await show()).toMatchObject({ held: [{ pid: nextPid }], pending: [] })
    write('end')
    expect(await waiter.exited).toEqual({ code: 0, output: `working ${nextPid}\n` })
  })
})

describe.concurrent('the command line', () => {
  test('doctor finds no problem, also in an extended-length path', async ({ expect }) => {
    const { cli, windowsPath } = setUp()
    const url = `--url=file:\\\\?\\${windowsPath}\\.locks`
    expect(await cli('run', url, 'x', '-c', 'exit 0').exited).toEqual({ code: 0, output: '' })
    const { output } = await cli('doctor', url).exited
    expect(output).toContain('acquired and released a test lock')
    // That warning depends on elapsed time.
    expect(output).not.toMatch(/^(halocksmith:|problem|skipped|warning(?! +waiters are not notified))/m)
  })

  test('run -c runs a line in cmd.exe', async ({ expect }) => {
    const line = 'echo %HALOCKSMITH_NAME%&& node ..\\print-args.mjs "a b"'
    expect(await setUp().cli('run', 'x', '-c', line).exited).toEqual({ code: 7, output: 'x\n["a b"]\n' })
  })

  test('run finds a batch file through PATHEXT, and its arguments stay text', async ({ expect }) => {
    const { cli, write } = setUp()
    write('tool', '#!/bin/sh\n')
    write('tool.cmd', '@node ..\\print-args.mjs %*\r\n')
    const args = ['plain', 'a b', '', 'a&b|c>d<e^f(g)', '"&echo injected&"', 'a\\"b', 'C:\\a b\\', '!OS!', 'é€;,=']
    expect(await cli('run', 'x', '--', 'tool', ...args).exited).toEqual({ code: 7, output: `${JSON.stringify(args)}\n` })
    expect(await cli('run', 'x', '--', 'tool', 'a\nb').exited).toEqual({ code: 126, output: expect.stringContaining('line breaks') })
    expect(await cli('run', 'x', '--', 'no.cmd').exited).toEqual({ code: 127, output: 'halocksmith: no.cmd: command not found\n' })
  })

  test('run terminates its command when the lock is lost', async ({ expect }) => {
    const { cli, runNext } = setUp()
    const running = cli('run', 'x', '--', 'node', '..\\work.mjs')
    const pid = await running.waitForOutput(WORKING)
    await cli('release', '--yes', 'x').exited
    expect(await running.exited).toEqual({ code: 75, output: expect.stringContaining('terminating the command') })
    expect(await runNext(pid)).toEqual({ code: 0, output: 'ended\n' })
  })

  test('a killed run ends its command, and frees the lock before the lease expires', async ({ expect }) => {
    const { cli, kill, show, runNext } = setUp()
    const pid = await cli('run', '--ttl', '1h', 'x', '--', 'node', '..\\work.mjs').waitForOutput(WORKING)
    await kill((await show()).held[0].pid)
    expect(await runNext(pid)).toEqual({ code: 0, output: 'ended\n' })
  })

  test('hold renews the lock until the batch file ends', async ({ expect }) => {
    const { cli, write, start, waitUntil, runNext } = setUp()
    write('deploy.cmd', '@call halocksmith hold --ttl 15s --grace 1s x\r\n@node ..\\work.mjs\r\n')
    const script = start('cmd', '/c', 'deploy.cmd')
    const pid = await script.waitForOutput(WORKING)
    // The first lease lasts 18 s.
    await waitUntil(({ held: [lock] }) => lock.heldMs + lock.expiresInMs > 21_000)
    expect(await start('node', '..\\is-working.mjs', pid).exited).toEqual({ code: 0, output: 'working\n' })
    expect(await cli('hold', '--no-wait', '--pid', pid, 'x').exited).toEqual({ code: 1, output: expect.stringContaining('is busy') })
    write('end')
    expect(await script.exited).toEqual({ code: 0, output: `working ${pid}\n` })
    expect(await runNext(pid)).toEqual({ code: 0, output: 'ended\n' })
  })

  // A holder that misses the notification learns of the loss when it renews. A killed daemon's lock must not wait for its lease.
  test.for([
    ['the lock is lost', '30s'],
    ['its daemon is killed', '1h'],
  ] as const)('hold terminates the script when %s', async ([fault, ttl], { expect }) => {
    const { cli, start, kill, show, runNext } = setUp()
    const script = start('node', '..\\hold-script.mjs', CLI, ttl)
    const pid = await script.waitForOutput(WORKING)
    await (fault === 'the lock is lost' ? cli('release', '--yes', 'x').exited : kill((await show()).held[0].pid))
    expect(await script.exited).toEqual({ code: 1, output: expect.stringMatching(/^0 halocksmith: acquired lock "x" after .*\nworking/) })
    expect(await runNext(pid)).toEqual({ code: 0, output: 'ended\n' })
  })
})
