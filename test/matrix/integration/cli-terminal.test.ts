import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { hasTerminal, Terminal } from '../../../scripts/terminal.mjs'
import type { HeldLock } from '../../../src/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** The command line in a real terminal, with a shell that controls jobs. */

const redis = useRedis()
const { start, call } = useCli(redis)
const make = useLocksmiths(redis)
const open: Terminal[] = []
/** Nobody renews a lock that nobody has. */
const held: HeldLock[] = []

beforeEach(({ skip }) => hasTerminal() || skip('there is no tmux'))
afterEach(() => open.splice(0).forEach((terminal) => terminal.close()))

function terminal(...size: [number, number] | []): Terminal {
  const made = new Terminal({ HALOCKSMITH_URL: redis.url }, ...size)
  open.push(made)
  return made
}

async function hold(...names: string[]): Promise<void> {
  const locksmith = make()
  held.push(...(await Promise.all(names.map((name) => locksmith.acquire(name)))))
}

describe('run', () => {
  test('Ctrl-C reaches the command once, and so does the second one', async () => {
    const screen = terminal()
    const handler = 'console.log("caught", ++n); if (n === 2) process.exit(6)'
    const program = `let n = 0; process.on("SIGINT", () => { ${handler} }); setInterval(() => {}, 1000); console.log("ready")`
    screen.type(`halocksmith run x -- "${process.execPath}" -e '${program}'; echo "code $?"`, 'Enter')
    await screen.shows(/^ready/m)
    screen.type('C-c')
    await screen.shows(/caught 1$/m)
    screen.type('C-c')
    expect(await screen.shows(/^code 6/m)).toMatch(/caught 1\n.*caught 2\n/)
  })

  test('Ctrl-C ends a command that does not handle it, and one that waits', async () => {
    const screen = terminal()
    screen.type('halocksmith run x -- sh -c "echo ready; sleep 60"', 'Enter')
    await screen.shows(/^ready/m)
    const other = terminal()
    other.type('halocksmith run x -- true', 'Enter')
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 10_000 })
    await other.shows(/^halocksmith: waiting for "x", which \S+:\d+ has held for \d/m)
    for (const one of [other, screen]) {
      one.type('C-c')
      await one.shows(/\^C\n/)
      one.type('echo "code $?"', 'Enter')
      expect(await one.shows(/^code 130/m)).not.toMatch(/^halocksmith: (?!waiting)/m)
    }
  })

  test('Ctrl-Z stops it, and fg goes on', async () => {
    const screen = terminal()
    screen.type(`halocksmith run x -- bash -c 'echo ready; read -r word; echo "read $word"'`, 'Enter')
    await screen.shows(/^ready/m)
    screen.type('C-z')
    await screen.shows(/Stopped/)
    screen.type('fg', 'Enter')
    await screen.shows(/fg\n.*main/)
    screen.type('something', 'Enter')
    await screen.shows(/^read something/m)
  })

  test('a lock that was lost meanwhile is told by fg', async () => {
    const screen = terminal()
    screen.type('halocksmith run --ttl 1s --grace 0 x -- sh -c "echo ready; sleep 60; echo never"', 'Enter')
    await screen.shows(/^ready/m)
    screen.type('C-z')
    await screen.shows(/Stopped/)
    await until(async () => (await call('run', '--no-wait', 'x', '--', 'true')).code === 0, { timeoutMs: 20_000 })
    screen.type('fg; echo "code $?"', 'Enter')
    expect(await screen.shows(/^code 75/m)).toMatch(/^halocksmith: ending the command: the lock "x" was lost/m)
  })

  test('the command has the terminal', async () => {
    const screen = terminal(90, 30)
    screen.type('halocksmith run x -- sh -c "stty size; tty -s && echo yes; ps -o stat= -p \\$\\$"', 'Enter')
    await screen.shows(/^30 90\nyes\n\S+\+/m)
  })
})

test('with nohup the command goes on when the terminal is closed', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'halocksmith-nohup-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const screen = new Terminal({ HALOCKSMITH_URL: redis.url })
  screen.type(`cd ${folder}; halocksmith run x -- nohup sh -c 'echo ready > begun; sleep 2; echo done > ended' &`, 'Enter')
  await until(() => existsSync(join(folder, 'begun')), { timeoutMs: 20_000 })
  screen.close()
  await until(() => existsSync(join(folder, 'ended')), { timeoutMs: 20_000 })
  await redis.expectOnlyTokens()
})

describe('release', () => {
  test('shows the holder, and asks', async () => {
    await hold('x')
    const screen = terminal()
    for (const [key, answer] of [
      ['Enter', 'nothing was released'],
      ['C-c', 'nothing was released'],
      ['C-d', 'nothing was released'],
      ['y', 'released x'],
    ] as const) {
      screen.type('clear; halocksmith release x; echo "code $?"', 'Enter')
      // Not what the call before has left on the screen.
      expect(await screen.shows(/\[y\/N\](?![\s\S]*^code \d)/m)).toMatch(/holds +\S+:\d+ .*exclusive/)
      screen.type(...(key === 'y' ? ['y', 'Enter'] : [key]))
      expect(await screen.shows(/^code \d/m)).toContain(answer)
    }
  })
})

describe('top', () => {
  test('shows those with most waiters first, follows the chosen one, and looks closer', async () => {
    await hold('alpha', 'beta')
    const screen = terminal()
    screen.type('halocksmith top; echo "code $?"', 'Enter')
    await screen.shows(/2 names, 2 held, 0 waiting\n\nNAME.*\nalpha.*\nbeta/)
    start(['run', 'beta', '--', 'true'])
    await screen.shows(/2 names, 2 held, 1 waiting\n\nNAME.*\nbeta.*\nalpha/)
    screen.type('Down', 'Enter')
    await screen.shows(/^alpha\n.*WHO.*\nholds/m)
    screen.type('Escape')
    await screen.shows(/NAME/)
    screen.type('q')
    expect(await screen.shows(/^code 0/m)).not.toContain('NAME')
  })

  test.each([
    [40, 10],
    [20, 5],
  ])('fits into %i columns and %i rows, with more names than lines', async (columns, rows) => {
    const names = ['a name that is longer than the terminal is wide', '名前名前名前名前名前名前名前名前名前', ...'abcdefgh']
    await hold(...names)
    const screen = terminal(columns, rows)
    screen.type('halocksmith top', 'Enter')
    const text = await screen.shows(/10 na/)
    expect(text.split('\n').length).toBeLessThanOrEqual(rows)
    screen.type(...names.map(() => 'Down'))
    await screen.shows(/^名/m)
    screen.type('q')
  })

  test('finds names and holders, and goes by pages', async () => {
    await hold(...Array.from({ length: 30 }, (_, i) => `job ${String(i).padStart(2, '0')}`), 'Quick/1')
    const screen = terminal(80, 14)
    screen.type('halocksmith top; echo "code $?"', 'Enter')
    await screen.shows(/^Quick\/1[\s\S]*\/ search/m)
    // Ten lines of the table are to be seen.
    for (const [key, chosen] of [
      ['PageDown', 'job 09'],
      ['PageDown', 'job 19'],
      ['PageUp', 'job 09'],
      ['End', 'job 29'],
      ['Home', 'Quick/1'],
    ] as const) {
      screen.type(key, 'Enter')
      await screen.shows(new RegExp(`^${chosen}\\n.*WHO`, 'm'))
      screen.type('Escape')
      await screen.shows(/NAME/)
    }
    screen.type('/', 'quick/')
    await screen.shows(/1 names, 1 held[\s\S]*^Quick\/1 [^\n]*\n\n[\s\S]*^\/quick\/_$/m)
    screen.type('BSpace', 'x')
    await screen.shows(/nothing is found/)
    screen.type('Escape')
    await screen.shows(/31 names/)
    screen.type('/', 'JOB 2', 'Enter')
    await screen.shows(/10 names, 10 held, 0 waiting, found by "JOB 2"/)
    screen.type('Escape')
    await screen.shows(/31 names/)
    screen.type('/', hostname().slice(0, 5).toUpperCase())
    await screen.shows(/31 names.*found/)
    screen.type('Enter', 'q')
    await screen.shows(/^code 0/m)
  })

  test('goes on when the server is away, and ends while it is', async () => {
    await hold('alpha')
    const screen = terminal()
    screen.type('halocksmith top; echo "code $?"', 'Enter')
    await screen.shows(/alpha/)
    await redis.server.pause()
    try {
      expect(await screen.shows(/not up to date/)).toContain('alpha')
      screen.type('q')
      await screen.shows(/^code 0/m)
    } finally {
      redis.server.resume()
    }
  })

  test('prints once where there is no terminal', async () => {
    await hold('alpha')
    expect(await call('top')).toMatchObject({ code: 0, out: expect.stringMatching(/^NAME.*\nalpha.*\n$/) })
  })
})
