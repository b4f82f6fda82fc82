import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { hasTerminal, Terminal } from '../../scripts/terminal.mjs'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** The CLI in a real terminal, under a shell with job control. */

const redis = useRedis()
const { start, call } = useCli(redis)
const createTestLocksmith = useLocksmiths(redis)
const terminals: Terminal[] = []

beforeEach(({ skip }) => hasTerminal() || skip('tmux is not installed'))
afterEach(() => terminals.splice(0).forEach((terminal) => terminal.close()))

function openTerminal(...size: [number, number] | []): Terminal {
  const terminal = new Terminal({ HALOCKSMITH_URL: redis.url }, ...size)
  terminals.push(terminal)
  return terminal
}

async function hold(...names: string[]): Promise<void> {
  const locksmith = createTestLocksmith()
  await Promise.all(names.map((name) => locksmith.acquire(name)))
}

describe('run', () => {
  test('each Ctrl-C reaches the command once', async () => {
    const screen = openTerminal()
    const handler = 'console.log("caught", ++n); if (n === 2) process.exit(6)'
    const program = `let n = 0; process.on("SIGINT", () => { ${handler} }); setInterval(() => {}, 1000); console.log("ready")`
    screen.type(`halocksmith run x -- "${process.execPath}" -e '${program}'; echo "code $?"`, 'Enter')
    await screen.shows(/^ready/m)
    screen.type('C-c')
    await screen.shows(/caught 1$/m)
    screen.type('C-c')
    expect(await screen.shows(/^code 6/m)).toMatch(/caught 1\n.*caught 2\n/)
  })

  test('Ctrl-C terminates a command that does not handle it, and a waiting invocation', async () => {
    const screen = openTerminal()
    screen.type('halocksmith run x -- sh -c "echo ready; sleep 60"', 'Enter')
    await screen.shows(/^ready/m)
    const other = openTerminal()
    other.type('halocksmith run x -- true', 'Enter')
    await until(async () => (await redis.keys('*:queue')).length === 1, {
      description: 'the second invocation is waiting',
      timeoutMs: 10_000,
    })
    await other.shows(/^halocksmith: waiting for "x": \S+:\d+ has held it for \d/m)
    for (const tab of [other, screen]) {
      tab.type('C-c')
      await tab.shows(/\^C\n/)
      tab.type('echo "code $?"', 'Enter')
      expect(await tab.shows(/^code 130/m)).not.toMatch(/^halocksmith: (?!waiting)/m)
    }
  })

  test('Ctrl-Z suspends the command, and fg resumes it', async () => {
    const screen = openTerminal()
    screen.type(`halocksmith run x -- bash -c 'echo ready; read -r word; echo "read $word"'`, 'Enter')
    await screen.shows(/^ready/m)
    screen.type('C-z')
    await screen.shows(/Stopped/)
    screen.type('fg', 'Enter')
    await screen.shows(/fg\n.*main/)
    screen.type('something', 'Enter')
    await screen.shows(/^read something/m)
  })

  test('fg reports a lock that was lost while suspended', async () => {
    const screen = openTerminal()
    screen.type('halocksmith run --ttl 1s --grace 0 x -- sh -c "echo ready; sleep 60; echo never"', 'Enter')
    await screen.shows(/^ready/m)
    screen.type('C-z')
    await screen.shows(/Stopped/)
    await until(async () => (await call('run', '--no-wait', 'x', '--', 'true')).code === 0, { timeoutMs: 20_000 })
    screen.type('fg; echo "code $?"', 'Enter')
    expect(await screen.shows(/^code 75/m)).toMatch(/^halocksmith: terminating the command: Lock "x" was lost/m)
  })

  test('the command runs in the terminal’s foreground', async () => {
    const screen = openTerminal(90, 30)
    screen.type('halocksmith run x -- sh -c "stty size; tty -s && echo yes; ps -o stat= -p \\$\\$"', 'Enter')
    await screen.shows(/^30 90\nyes\n\S+\+/m)
  })
})

test('with nohup, the command keeps running after the terminal is closed', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-nohup-'))
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
  const screen = new Terminal({ HALOCKSMITH_URL: redis.url })
  screen.type(`cd ${dir}; halocksmith run x -- nohup sh -c 'echo ready > begun; sleep 2; echo done > ended' &`, 'Enter')
  await until(() => existsSync(join(dir, 'begun')), { timeoutMs: 20_000 })
  screen.close()
  await until(() => existsSync(join(dir, 'ended')), { timeoutMs: 20_000 })
  await redis.expectOnlyTokens()
})

describe('release', () => {
  test('shows the holder and prompts for confirmation', async () => {
    await hold('x')
    const screen = openTerminal()
    for (const [key, message] of [
      ['Enter', 'nothing was released'],
      ['C-c', 'nothing was released'],
      ['C-d', 'nothing was released'],
      ['y', 'released x'],
    ] as const) {
      screen.type('clear; halocksmith release x; echo "code $?"', 'Enter')
      // Do not match output that the previous invocation left on the screen.
      expect(await screen.shows(/\[y\/N\](?![\s\S]*^code \d)/m)).toMatch(/holds +\S+:\d+\s+\d+m?s .* \d{16}\b/)
      screen.type(...(key === 'y' ? ['y', 'Enter'] : [key]))
      expect(await screen.shows(/^code \d/m)).toContain(message)
    }
  })

  test('prompts again if the lock has passed to another request of the same process', async () => {
    const worker = createTestLocksmith({ ttlMs: 600_000 })
    const first = await worker.acquire('x')
    const second = worker.acquire('x')
    const screen = openTerminal(200, 24)
    screen.type('halocksmith release x', 'Enter')
    expect(await screen.shows(/\[y\/N\]/)).toContain(String(first.fencingToken))
    await first.release()
    const successor = await second
    screen.type('y', 'Enter')
    await screen.shows(new RegExp(`the holder has changed.*${successor.fencingToken}.*\\[y/N\\]`, 's'))
    successor.assertHeld()
  })
})

test('the prompt of release names the holder in a terminal that reports no size', async () => {
  await hold('x')
  const screen = openTerminal(200, 24)
  screen.type('stty cols 0; halocksmith release x', 'Enter')
  expect(await screen.shows(/\[y\/N\]/)).toContain(`${hostname()}:${process.pid}`)
})

test.each([
  ['reset llm', /Reset this rate limiter\? This frees its used quota/],
  ['release llm:calls', /This resets the used quota of rate limiter "llm"/],
])('%s shows the rate limiter, and asks once although calls continue', async (command, question) => {
  const { using } = createRateLimiter(createTestLocksmith(), 'llm', { windowMs: 3_600_000, maxCalls: 5 })
  await using(() => {})
  const screen = openTerminal(200, 24)
  screen.type(`halocksmith ${command}; echo "code $?"`, 'Enter')
  const prompt = await screen.shows(/\[y\/N\]/)
  expect(prompt).toMatch(/^llm: 1 of 5 calls$/m)
  expect(prompt).toMatch(question)
  await using(() => {})
  screen.type('y', 'Enter')
  await screen.shows(/^code 0/m)
  expect((await call('ls')).out).toMatch(/^no locks in Redis .*\n$/)
})

describe('top', () => {
  test('selects a rate limiter apart from a lock of the same name', async () => {
    await hold('llm')
    await createRateLimiter(createTestLocksmith(), 'llm', { windowMs: 3_600_000, maxCalls: 5 }).using(() => {})
    const screen = openTerminal()
    screen.type('halocksmith top', 'Enter')
    await screen.shows(/1 lock, 1 rate limiter, 1 held, 0 waiting\n+NAME.*\nllm .*\nllm +1 of 5 calls/)
    screen.type('Down', 'Enter')
    await screen.shows(/^llm: 1 of 5 calls\nPROCESS +CALLS +WAITING\n/m)
    await call('reset', '--yes', 'llm')
    await screen.shows(/^llm is idle/m)
  })

  test('sorts by number of waiters, keeps the selection on its lock, and shows details', async () => {
    await hold('alpha', 'beta')
    const screen = openTerminal()
    screen.type('halocksmith top; echo "code $?"', 'Enter')
    await screen.shows(/halocksmith {2}Redis 127\.0\.0\.1:\d+.*\s+2 locks, 2 held, 0 waiting\n+NAME.*\nalpha.*\nbeta/)
    start(['run', 'beta', '--', 'true'])
    await screen.shows(/2 locks, 2 held, 1 waiting\n+NAME.*\nbeta.*\nalpha/)
    screen.type('Down', 'Enter')
    await screen.shows(/^alpha\n.*PROCESS.*\nholds/m)
    screen.type('Escape')
    await screen.shows(/NAME/)
    screen.type('q')
    expect(await screen.shows(/^code 0/m)).not.toContain('NAME')
  })

  test.each([
    [40, 10],
    [20, 5],
  ])('fits %i columns and %i rows when there are more names than rows', async (columns, rows) => {
    const names = ['a name that is longer than the terminal is wide', '名前名前名前名前名前名前名前名前名前', ...'abcdefgh']
    await hold(...names)
    const screen = openTerminal(columns, rows)
    screen.type('halocksmith top', 'Enter')
    const text = await screen.shows(/10 lo/)
    expect(text.split('\n').length).toBeLessThanOrEqual(rows)
    screen.type(...names.map(() => 'Down'))
    await screen.shows(/^名/m)
    screen.type('q')
  })

  test('keeps the prefix and long names whole in 80 columns, and scrolls to a lock that takes several rows', async () => {
    const prefix = 'shop:production:eu-west-1:invoicing:'
    const names = Array.from({ length: 6 }, (_, i) => `tenant:${'0198c5f2-'.repeat(4)}${i}${'-7b1e7c3a'.repeat(3)}`)
    const locksmith = createTestLocksmith({ prefix })
    await Promise.all(names.map((name) => locksmith.acquire(name)))
    const screen = openTerminal(80, 10)
    screen.type(`halocksmith top --prefix ${prefix}`, 'Enter')
    expect(await screen.shows(/6 locks, 6 held[\s\S]*q quit/)).toContain(`prefix "${prefix}"`)
    await screen.shows(new RegExp(`^${names[0]}\\n.*\\n${names[1]}$`, 'm'))
    screen.type('End')
    await screen.shows(new RegExp(`^${names[5]}\\n.*:${process.pid} `, 'm'))
    screen.type('q')
  })

  test('supports paging, and searching by name and holder', async () => {
    await hold(...Array.from({ length: 30 }, (_, i) => `job ${String(i).padStart(2, '0')}`), 'Quick/1')
    const screen = openTerminal(80, 14)
    screen.type('halocksmith top; echo "code $?"', 'Enter')
    await screen.shows(/^Quick\/1[\s\S]*\/ search/m)
    // Ten rows of the table are visible.
    for (const [key, selected] of [
      ['PageDown', 'job 09'],
      ['PageDown', 'job 19'],
      ['PageUp', 'job 09'],
      ['End', 'job 29'],
      ['Home', 'Quick/1'],
    ] as const) {
      screen.type(key, 'Enter')
      await screen.shows(new RegExp(`^${selected}\\n.*PROCESS`, 'm'))
      screen.type('Escape')
      await screen.shows(/NAME/)
    }
    screen.type('/', 'quick/')
    await screen.shows(/1 lock, 1 held[\s\S]*^Quick\/1 [^\n]*\n\n[\s\S]*^\/quick\/_$/m)
    screen.type('BSpace', 'x')
    await screen.shows(/no matching locks/)
    screen.type('Escape')
    await screen.shows(/31 locks/)
    screen.type('/', 'JOB 2', 'Enter')
    await screen.shows(/10 locks, 10 held, 0 waiting, matching "JOB 2"/)
    screen.type('Escape')
    await screen.shows(/31 locks/)
    screen.type('/', hostname().slice(0, 5).toUpperCase())
    await screen.shows(/31 locks.*matching/)
    screen.type('Enter', 'q')
    await screen.shows(/^code 0/m)
  })

  test('keeps running and can be quit while the server is unreachable', async () => {
    await hold('alpha')
    const screen = openTerminal()
    screen.type('halocksmith top; echo "code $?"', 'Enter')
    await screen.shows(/alpha/)
    await redis.server.pause()
    try {
      expect(await screen.shows(/refresh failed/)).toContain('alpha')
      screen.type('q')
      await screen.shows(/^code 0/m)
    } finally {
      redis.server.resume()
    }
  })

  test('prints once when there is no terminal', async () => {
    await hold('alpha')
    expect(await call('top')).toMatchObject({ code: 0, out: expect.stringMatching(/^NAME.*\nalpha.*\n$/) })
  })
})
