import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, describe, expect, onTestFinished, test } from 'vitest'
import { checkJobRound, checkLockedRound } from '../../demo/checks.mjs'
import { formatWorkerLines } from '../../demo/format.mjs'
import { Screen } from '../../demo/screen.mjs'
import { freePort } from '../../scripts/redis-server.mjs'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const PROGRAM = fileURLToPath(new URL('../../demo/main.mjs', import.meta.url))
const WIDTH = 80
/** An environment variable that marks the demo and, by inheritance, every process that it starts. */
const MARKER = 'DEMO_TEST_RUN'

/** Runs the demo as a child process, with few increments and its own temporary directory. */
class Run {
  output = ''
  readonly dir = mkdtempSync(join(tmpdir(), 'demo-test-'))
  readonly child: ChildProcess
  private readonly exited: Promise<number | null>

  constructor(env: NodeJS.ProcessEnv = {}, args: string[] = []) {
    // When started by root, PostgreSQL runs as another user.
    chmodSync(this.dir, 0o755)
    const { REDIS_URL: _, DEMO_STORE: __, DATABASE_URL: ___, ...inherited } = process.env
    const overrides = { TMPDIR: this.dir, HALOCKSMITH_RUN_DIR: this.dir, DEMO_INCREMENTS: '5', [MARKER]: this.dir }
    this.child = spawn(process.execPath, [PROGRAM, ...args], {
      env: { ...inherited, ...overrides, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    for (const stream of [this.child.stdout, this.child.stderr]) stream?.setEncoding('utf8').on('data', (text) => (this.output += text))
    this.exited = once(this.child, 'close').then(([code]) => code)
  }

  /** Resolves to the printed lines once the process has exited. */
  async lines(): Promise<string[]> {
    await this.exited
    return this.output.trimEnd().split('\n')
  }

  async exitCode(): Promise<number | null> {
    return this.exited
  }

  /** Resolves when the output contains `text`. */
  async waitForOutput(text: string): Promise<void> {
    const exited = this.exited.then(() =>
      Promise.reject(new Error(`the demo exited without printing ${JSON.stringify(text)}:\n${this.output}`)),
    )
    while (!this.output.includes(text)) await Promise.race([once(this.child.stdout as NodeJS.ReadableStream, 'data'), exited])
    exited.catch(() => {})
  }

  /** Returns leftover files and a port that is still listening, and asserts that no process is left. */
  async leftovers(): Promise<string[]> {
    await this.exited
    const port = Number(/started for the demo on port (\d+)/.exec(this.output)?.[1])
    const leftovers = [...readdirSync(this.dir), ...(port && (await isListening(port)) ? [`port ${port}`] : [])]
    // The process that was killed last may still be exiting.
    await until(() => findMarkedProcesses(this.dir).length === 0, { description: 'all processes have exited' })
    return leftovers
  }
}

/** Returns the pids of the processes that carry the marker. Works only on Linux. */
function findMarkedProcesses(value: string): string[] {
  if (process.platform !== 'linux') return []
  return readdirSync('/proc').filter((pid) => {
    try {
      return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`${MARKER}=${value}`)
    } catch {
      return false
    }
  })
}

function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1' })
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
    socket.once('connect', () => socket.destroy())
  })
}

/** Asserts the output of a successful run. Worker 3 freezes at the second of its five increments. */
async function expectSuccess(run: Run): Promise<void> {
  const lines = await run.lines()
  expect(await run.exitCode(), run.output).toBe(0)
  expect(run.output).toMatch(/Expected 20, got \d+/)
  expect(run.output).toMatch(/Worker 3 was (killed|disconnected \(a simulated kill\)) while holding the lock/)
  expect(run.output).toMatch(/Worker [124] acquired the lock \S+ m?s after the kill\.\s+The fencing token increased/)
  expect(run.output).toMatch(/Worker [124] ran the job, and the others skipped it\./)
  expect(lines.filter((line) => line.startsWith('  ok '))).toHaveLength(7)
  expect(lines.at(-1)).toMatch(/^All checks passed: expected 16, got 16, in \d+\.\d s\.$/)
  expect(lines.filter((line) => line.length > WIDTH)).toEqual([])
  expect(run.output).not.toContain('\x1b')
  expect(await run.leftovers()).toEqual([])
}

const runs: Run[] = []

function start(...args: ConstructorParameters<typeof Run>): Run {
  const run = new Run(...args)
  runs.push(run)
  return run
}

afterEach(async () => {
  for (const run of runs.splice(0)) {
    run.child.kill('SIGKILL')
    await run.exitCode()
    rmSync(run.dir, { recursive: true, force: true })
  }
})

/** Creates a directory to use as PATH. It has no server and no compiler, only stub package managers that record each call in a file. */
function createBarePath(): { PATH: string; calls: () => string[] } {
  const PATH = mkdtempSync(join(tmpdir(), 'demo-path-'))
  onTestFinished(() => rmSync(PATH, { recursive: true }))
  for (const name of ['apt-get', 'brew', 'sudo', 'npm']) writeFileSync(join(PATH, name), '#!/bin/sh\n: > "$0.called"\n', { mode: 0o755 })
  return { PATH, calls: () => readdirSync(PATH).filter((file) => file.endsWith('.called')) }
}

describe('the demo without a server', () => {
  test('uses the SQLite store by default, installs nothing, and ignores DATABASE_URL', async () => {
    const { PATH, calls } = createBarePath()
    const run = start({ PATH, DATABASE_URL: 'unrelated' })
    await expectSuccess(run)
    expect(run.output).toContain('Store: SQLite file, no server needed')
    expect(run.output).toMatch(/locking resumed \d+ ms after the kill, without waiting for the lease/)
    expect(calls()).toEqual([])
  })

  test('explains how to install Redis when it is requested but missing, and installs nothing', async () => {
    const { PATH, calls } = createBarePath()
    const run = start({ PATH }, ['redis'])
    expect(await run.exitCode()).toBe(1)
    expect(run.output).toMatch(/redis-server or valkey-server not found.*Install a.*REDIS_URL=/s)
    expect(calls()).toEqual([])
  })

  test('runs on the memory store', async () => {
    const run = start({ DEMO_STORE: 'memory' })
    await expectSuccess(run)
    expect(run.output).toContain('Store: in memory, no server needed.')
  })
})

describe('the demo on Redis', () => {
  const redis = useRedis()

  test('starts and stops the installed server', async () => {
    const run = start({}, ['redis'])
    await expectSuccess(run)
    expect(run.output).toMatch(/Store: (redis|valkey)-server \S+, started for the demo on port \d+\./)
  })

  test('leaves the server at REDIS_URL unchanged, even when interrupted', async () => {
    await redis.command('SET', 'theirs', '1')
    const interrupted = start({ REDIS_URL: redis.url })
    await interrupted.waitForOutput('was killed while holding')
    interrupted.child.kill('SIGINT')
    expect(await interrupted.exitCode(), interrupted.output).toBe(130)
    expect((await interrupted.lines()).at(-1)).toBe('Interrupted, cleaning up.')
    expect(await interrupted.leftovers()).toEqual([])
    expect(await redis.keys()).toEqual(['theirs'])

    const run = start({ REDIS_URL: redis.url })
    await expectSuccess(run)
    expect(run.output).toContain(`Store: Redis at 127.0.0.1:${redis.port} (from REDIS_URL).`)
    expect(await redis.keys()).toEqual(['theirs'])
  })
})

describe('the demo on PostgreSQL', () => {
  const postgres = usePostgres()

  test('starts and stops the installed server', async () => {
    const run = start({}, ['postgres'])
    await expectSuccess(run)
    expect(run.output).toMatch(/Store: PostgreSQL, started for the demo on port \d+\./)
  })

  test('uses the database at DATABASE_URL, and drops its table afterwards', async () => {
    const database = await postgres.createDatabase()
    const tables = () => database.query("SELECT tablename FROM pg_tables WHERE tablename LIKE 'halocksmith%'")
    const run = start({ DATABASE_URL: database.url() }, ['postgres'])
    await run.waitForOutput('was killed while holding')
    expect(await tables()).toHaveLength(1)
    await expectSuccess(run)
    expect(await tables()).toEqual([])
  })
})

describe('the demo explains why it cannot run:', () => {
  test.each([
    ['an unreachable Redis server', async () => ({ REDIS_URL: `redis://user:secret@127.0.0.1:${await freePort()}` }), [], 'ECONNREFUSED'],
    [
      'an unreachable PostgreSQL server',
      async () => ({ DATABASE_URL: `postgres://user:secret@127.0.0.1:${await freePort()}/app` }),
      ['postgres'],
      'ECONNREFUSED',
    ],
    ['the URL of another database', () => ({ DATABASE_URL: 'file:dev.db' }), ['postgres'], 'postgres:// or postgresql://'],
    ['an invalid URL', () => ({ REDIS_URL: 'nonsense' }), [], 'cannot use REDIS_URL'],
    ['an invalid number', () => ({ DEMO_INCREMENTS: 'many' }), [], 'DEMO_INCREMENTS must be'],
    ['an unknown option', () => ({}), ['--fast'], 'unknown option --fast'],
    ['two stores at once', () => ({}), ['redis', '--memory'], 'choose one of redis and --memory'],
  ])('%s', async (_what, env, args, message) => {
    const run = start(await env(), args)
    expect(await run.exitCode()).toBe(1)
    expect(run.output).toContain(message)
    expect(run.output).not.toContain('secret')
    expect(await run.leftovers()).toEqual([])
  })
})

describe('the checks', () => {
  type Round = Parameters<typeof checkLockedRound>[0]
  const entry = (worker: number, value: number) => ({ worker, value, token: 10 + value })
  const good: Round = {
    planned: [1, 1, 0, 1],
    actual: 3,
    entries: [entry(1, 1), entry(4, 2), entry(2, 3)],
    kill: { token: 11, counts: [1, 0, 0, 0], leaseMs: 1_700, next: { worker: 4, token: 12, atMs: 0 }, waitedMs: 1_702 },
    remaining: 0,
  }
  const countFailures = (change: Partial<Round>) => checkLockedRound({ ...good, ...change }).filter(({ ok }) => !ok).length
  const kill = (change: Partial<Round['kill']>) => ({ kill: { ...good.kill, ...change } })

  test('passes a correct run', () => {
    expect(countFailures({})).toBe(0)
    expect(countFailures(kill({ leaseMs: undefined, waitedMs: 12 }))).toBe(0)
  })

  test.each<[string, Partial<Round>]>([
    ['a lost increment', { actual: 2 }],
    ['an extra increment', { actual: 4 }],
    ['an increment attributed to the wrong worker', { entries: [entry(1, 1), entry(1, 2), entry(2, 3)] }],
    ['two increments from the same value', { entries: [entry(1, 1), { ...entry(4, 1), token: 12 }, entry(2, 3)] }],
    ['a token that does not increase', { entries: [entry(1, 1), { ...entry(4, 2), token: 11 }, entry(2, 3)] }],
    ['a next holder without a larger token', kill({ next: { ...good.kill.next, token: 11 } })],
    ['an acquisition before the lease expired', kill({ waitedMs: 1_600 })],
    ['an acquisition long after the lease expired', kill({ waitedMs: 9_000 })],
    ['a lease that vanished with its holder', kill({ leaseMs: 0, waitedMs: 1 })],
    ['an acquisition long after a kill that frees the lock', kill({ leaseMs: undefined, waitedMs: 4_000 })],
    ['an acquisition before a kill that frees the lock', kill({ leaseMs: undefined, waitedMs: -10 })],
    ['a leftover waiter', { remaining: 1 }],
  ])('detects %s', (_what, change) => {
    expect(countFailures(change)).toBe(1)
  })

  test('passes only if exactly one worker ran the job', () => {
    expect(
      [
        [0, 1, 0, 0],
        [0, 1, 0, 1],
        [0, 0, 0, 0],
      ].map((runCounts) => checkJobRound(runCounts).ok),
    ).toEqual([true, false, false])
  })
})

describe('on a terminal', () => {
  /** Emulates the terminal features that the demo uses. */
  function createTerminal(columns: number) {
    const written: string[] = []
    const stream = { isTTY: true, columns, hasColors: () => false, write: (text: string) => written.push(text) }
    const screen = new Screen(stream as unknown as NodeJS.WriteStream, {})
    const visibleLines = () => {
      let lines: string[] = []
      for (const part of written
        .join('')
        .split('\x1b[')
        .filter((part) => part !== '')) {
        const [up, text] = /^\d+F$/.test(part) ? [Number.parseInt(part, 10), ''] : [0, part.replace(/^J/, '')]
        lines = [...lines.slice(0, lines.length - up), ...text.split('\n').slice(0, -1)]
      }
      return lines
    }
    return { screen, visibleLines }
  }

  test('redraws the worker lines in place, below the permanent output', () => {
    const { screen, visibleLines } = createTerminal(WIDTH)
    screen.print('title')
    screen.updateStatus(['a 1', 'b 1'], 'plain')
    screen.updateStatus(['a 2', 'b 2'], 'plain')
    screen.print('event')
    screen.updateStatus(['a 3', 'b 3'], 'plain')
    expect(visibleLines()).toEqual(['title', 'event', 'a 3', 'b 3'])
    screen.persistStatus(['a 4', 'b 4'])
    screen.print('end')
    expect(visibleLines()).toEqual(['title', 'event', 'a 4', 'b 4', 'end'])
  })

  test('does not redraw if the terminal is too narrow', () => {
    const { screen, visibleLines } = createTerminal(40)
    screen.updateStatus(['a 1'], 'plain 1')
    screen.updateStatus(['a 2'], 'plain 2')
    expect(visibleLines()).toEqual(['plain 1', 'plain 2'])
  })

  test('fits the longest lines into 80 columns', () => {
    const { screen } = createTerminal(WIDTH)
    const info = (worker: number) => ({
      name: '',
      mode: 'exclusive' as const,
      permits: 1,
      limit: 1,
      clientId: '',
      label: `worker ${worker}`,
    })
    const held = [{ ...info(1), fencingToken: Number.MAX_SAFE_INTEGER, expiresInMs: 2_000 }]
    const pending = [2, 3, 4].map((worker) => ({ ...info(worker), waitingMs: 100_000, position: worker }))
    const snapshot = { counts: [9_998, 9_998, 9_998, 9_998], increments: 9_999, held, pending, killed: undefined }
    expect(formatWorkerLines(snapshot, screen).filter((line) => line.length > WIDTH)).toEqual([])
    expect(formatWorkerLines(snapshot, screen)).toHaveLength(4)
  })
})
