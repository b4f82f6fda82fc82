import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { checkJobRound, checkLockedRound } from '../../demo/checks.mjs'
import { formatWorkerLines } from '../../demo/format.mjs'
import { Screen } from '../../demo/screen.mjs'
import { freePort } from '../../scripts/servers/redis-server.mjs'
import { expectSuccess, start, WIDTH } from './run.js'

/** Creates a directory to use as PATH. It has no server and no compiler, only stub package managers that record each call in a file. */
function createBarePath(): { PATH: string; calls: () => string[] } {
  const PATH = mkdtempSync(join(tmpdir(), 'demo-path-'))
  onTestFinished(() => rmSync(PATH, { recursive: true }))
  for (const name of ['apt-get', 'brew', 'sudo', 'npm']) writeFileSync(join(PATH, name), '#!/bin/sh\n: > "$0.called"\n', { mode: 0o755 })
  return { PATH, calls: () => readdirSync(PATH).filter((file) => file.endsWith('.called')) }
}

describe('the demo without a server', () => {
  test('uses the SQLite store by default, and installs nothing', async () => {
    const { PATH, calls } = createBarePath()
    const run = start({ PATH })
    await expectSuccess(run)
    expect(run.output).toContain('Store: SQLite file, no server needed')
    expect(run.output).toMatch(/locking resumed \d+ ms after the kill, without waiting for the lease/)
    expect(calls()).toEqual([])
  })

  test('connects to no server that the environment names', async () => {
    let connectionCount = 0
    const server = createServer((socket) => {
      connectionCount += 1
      socket.destroy()
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`

    const run = start({ REDIS_URL: `redis://${address}`, HALOCKSMITH_URL: `redis://${address}`, DATABASE_URL: `postgres://${address}/app` })
    await expectSuccess(run)
    expect(run.output).toContain('Store: SQLite file, no server needed')
    expect(connectionCount).toBe(0)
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

describe('the demo explains why it cannot run:', () => {
  test.each([
    [
      'an unreachable Redis server',
      async () => ({ REDIS_URL: `redis://user:secret@127.0.0.1:${await freePort()}` }),
      ['redis'],
      'ECONNREFUSED',
    ],
    [
      'an unreachable PostgreSQL server',
      async () => ({ DATABASE_URL: `postgres://user:secret@127.0.0.1:${await freePort()}/app` }),
      ['postgres'],
      'ECONNREFUSED',
    ],
    ['the URL of another database', () => ({ DATABASE_URL: 'file:dev.db' }), ['postgres'], 'postgres:// or postgresql://'],
    ['an invalid URL', () => ({ REDIS_URL: 'nonsense' }), ['redis'], 'cannot use REDIS_URL'],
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
