import { spawn } from 'node:child_process'
import { existsSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import { send, useHttpServer } from '../../support/dashboard/http.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { PATIENT_REPLIES, useCli } from '../../support/processes/cli.js'
import { settles } from '../../support/util/settles.js'

/** The CLI with the SQLite store, without a server. */

let dir: string
beforeEach(() => {
  dir = join(createTempDir(), 'locks')
})
const backend = {
  get url() {
    return `file:${dir}`
  },
}
const makeLocksmith = useLocksmiths(backend)
const serve = useHttpServer()
const { start, call } = useCli(backend)

const HOLD = ['x', '--', 'sh', '-c', 'echo ready; exec sleep 30']
const NO_SERVER = { REDIS_URL: 'redis://127.0.0.1:1' }

describe('run', () => {
  test('creates the directory, and a second run waits for the first', async () => {
    const triggerFile = join(createTempDir('signs'), 'go')
    const first = start(['run', 'x', '--', 'sh', '-c', `echo ready; until [ -e ${triggerFile} ]; do sleep 0.05; done; echo end`])
    await first.waitForOutput(/ready/)
    expect(existsSync(dir)).toBe(true)
    expect(await start(['run', '--no-wait', 'x', '--', 'true'], PATIENT_REPLIES).exited).toMatchObject({
      code: 1,
      err: expect.stringMatching(/^halocksmith: the lock "x" is busy: \S+:\d+ has held it/),
    })
    const second = call('run', 'x', '--', 'sh', '-c', 'exit 7')
    writeFileSync(triggerFile, '')
    expect(await second).toMatchObject({ code: 7, err: '' })
    expect((await first.exited).out).toBe('ready\nend\n')
    expect((await call('ls')).out).toMatch(/^no locks in SQLite .*\n$/)
  })

  test.each(['--slots=2', '--shared', '--lead', '--once --keep=1h'])('%s', async (options) => {
    const run = () => call('run', ...options.split(' '), 'x', '--', 'echo', 'done')
    expect(await run()).toMatchObject({ code: 0, out: 'done\n', err: '' })
    expect(await run()).toMatchObject({ code: 0, out: options.startsWith('--once') ? '' : 'done\n', err: '' })
    expect((await call('ls')).out).toMatch(/^no locks in SQLite .*\n$/)
  })

  test('terminates the command when its lock is force-released', async () => {
    // No renewal is due during the test.
    const running = start(['run', '--ttl', '1h', ...HOLD])
    await running.waitForOutput(/ready/)
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: 'released x from 1 holder\n' })
    expect((await settles(running.exited)).code).toBe(75)
  })
})

describe('the store URL', () => {
  test('HALOCKSMITH_URL takes precedence over REDIS_URL, and --url over both', async () => {
    expect(await start(['ls'], { env: NO_SERVER }).exited).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^no locks in SQLite .*\n$/),
    })
    const env = { ...NO_SERVER, HALOCKSMITH_URL: 'redis://127.0.0.1:1' }
    expect(await start(['ls', '--url', pathToFileURL(dir).href], { env }).exited).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^no locks in SQLite .*\n$/),
    })
  })

  test.each([
    ['--nodes', 'file:a,file:b', '--nodes expects Redis servers. Use --url for SQLite'],
    ['--sentinels', 'file:a', '--sentinels expects Redis servers. Use --url for SQLite'],
    ['--sentinel-name', 'main', '--sentinel-name applies only to Redis, not to the SQLite store'],
  ])('rejects %s %s', async (option, value, message) => {
    expect(await call('ls', option, value)).toMatchObject({ code: 64, err: expect.stringContaining(message) })
  })
})

describe('a lock that is bound to its process', () => {
  beforeEach(async () => {
    await makeLocksmith().acquire('invoice:42')
  })

  test('is marked as such by ls, show and top, and has no expiry in JSON', async () => {
    for (const args of [['ls'], ['show', 'invoice:42'], ['top']]) expect((await call(...args)).out).toContain('until exit')
    const { held } = JSON.parse((await call('ls', '--json')).out)
    expect(held).toEqual([expect.objectContaining({ name: 'invoice:42', pid: process.pid })])
    expect(held[0]).not.toHaveProperty('expiresInMs')
  })

  test("has no expiry in the dashboard's JSON", async () => {
    const url = await serve(createDashboard(makeLocksmith()))
    const { held } = JSON.parse((await send(`${url}/locks.json?name=invoice:42`)).text)
    expect(held).toEqual([expect.objectContaining({ name: 'invoice:42' })])
    expect(held[0]).not.toHaveProperty('expiresInMs')
  })
})

describe('doctor', () => {
  async function doctor(...args: string[]): Promise<{ code: number | null; findings: string[] }> {
    const { code, out, err } = await call('doctor', '--json', ...args)
    expect(err).toBe('')
    return { code, findings: JSON.parse(out).map(({ level, what }: { level: string; what: string }) => `${level}: ${what}`) }
  }

  test('reports details about the directory', async () => {
    await call('run', 'x', '--', 'true')
    const link = join(dir, '../link')
    symlinkSync(dir, link)
    await makeLocksmith().acquire('x')
    const { code, findings } = await doctor('--url', `file:${link}`)
    expect(findings).toEqual([
      `note: the lock directory is ${link}, which resolves to ${realpathSync(dir)}`,
      expect.stringMatching(/^note: the directory is owned by the current user and has mode 7\d\d$/),
      expect.stringMatching(/^note: the file system.* has \d+ [GM]B free$/),
      expect.stringMatching(/^note: the store is SQLite 3\S* \((node:sqlite|@photostructure\/sqlite)\), database format \d+$/),
      'note: 1 other process is using the directory',
      'note: acquired and released a test lock',
      expect.stringMatching(/^note: acquiring and releasing a lock takes [\d.]+ ms$/),
      expect.stringMatching(/^note: handing off a lock to a waiter takes [\d.]+ ms$/),
    ])
    expect(code).toBe(0)
  })

  test('counts killed processes', async () => {
    // A held lock does not keep a process alive, and a process that exits normally leaves nothing behind.
    const acquire = `require('halocksmith').createLocksmith({ url: process.argv[1] }).acquire('x')`
    const code = `setInterval(() => {}, 1_000); ${acquire}.then(() => console.log('held'))`
    const holder = spawn(process.execPath, ['-e', code, backend.url], { stdio: ['ignore', 'pipe', 'inherit'] })
    onTestFinished(() => void holder.kill('SIGKILL'))
    await new Promise((resolve) => holder.stdout.once('data', resolve))
    holder.kill('SIGKILL')
    await new Promise((resolve) => holder.once('exit', resolve))
    const processNotes = (await doctor()).findings.filter((finding) => /\busing the directory|\bkilled\b/.test(finding))
    expect(processNotes).toEqual(['note: no other process is using the directory', 'note: 1 process was killed, and its locks are free'])
  })

  test('reports a path with a file as one of its components', async () => {
    const { code, findings } = await doctor('--url', `file:${process.execPath}/locks`)
    expect({ code, findings }).toEqual({
      code: 2,
      findings: [expect.stringMatching(/^problem: failed to acquire a test lock: .*a component of the path is a file/)],
    })
  })
})
