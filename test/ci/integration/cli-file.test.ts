import { spawn } from 'node:child_process'
import { existsSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import { send, useServing } from '../../support/dashboard/serving.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { settles } from '../../support/util/settles.js'

/** The command line on locks in a folder, without a server. */

let folder: string
beforeEach(() => {
  folder = join(tempFolder(), 'locks')
})
const place = {
  get url() {
    return `file:${folder}`
  },
}
const make = useLocksmiths(place)
const serve = useServing()
const { start, call } = useCli(place)

const HOLD = ['x', '--', 'sh', '-c', 'echo ready; exec sleep 30']
const NO_SERVER = { REDIS_URL: 'redis://127.0.0.1:1' }

describe('run', () => {
  test('makes the folder, and one waits for the other', async () => {
    const go = join(tempFolder('signs'), 'go')
    const first = start(['run', 'x', '--', 'sh', '-c', `echo ready; until [ -e ${go} ]; do sleep 0.05; done; echo end`])
    await first.prints(/ready/)
    expect(existsSync(folder)).toBe(true)
    expect(await call('run', '--no-wait', 'x', '--', 'true')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/^halocksmith: the lock "x" is busy: \S+:\d+ has held it/),
    })
    const second = call('run', 'x', '--', 'sh', '-c', 'exit 7')
    writeFileSync(go, '')
    expect(await second).toMatchObject({ code: 7, err: '' })
    expect((await first.ended).out).toBe('ready\nend\n')
    expect((await call('ls')).out).toBe('no locks\n')
  })

  test.each(['--slots=2', '--shared', '--lead', '--once --keep=1h'])('%s', async (options) => {
    const run = () => call('run', ...options.split(' '), 'x', '--', 'echo', 'done')
    expect(await run()).toMatchObject({ code: 0, out: 'done\n', err: '' })
    expect(await run()).toMatchObject({ code: 0, out: options.startsWith('--once') ? '' : 'done\n', err: '' })
    expect((await call('ls')).out).toBe('no locks\n')
  })

  test('ends the command when somebody releases its lock', async () => {
    // No renewal is due during the test.
    const running = start(['run', '--ttl', '1h', ...HOLD])
    await running.prints(/ready/)
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: 'released x: its holder was told\n' })
    expect((await settles(running.ended)).code).toBe(75)
  })
})

describe('the address', () => {
  test('HALOCKSMITH_URL goes before REDIS_URL, and --url before both', async () => {
    expect(await start(['ls'], { env: NO_SERVER }).ended).toMatchObject({ code: 0, out: 'no locks\n' })
    const env = { ...NO_SERVER, HALOCKSMITH_URL: 'redis://127.0.0.1:1' }
    expect(await start(['ls', '--url', pathToFileURL(folder).href], { env }).ended).toMatchObject({ code: 0, out: 'no locks\n' })
  })

  test.each([
    ['--nodes', 'file:a,file:b', '--nodes takes servers, and file:a is a folder: write --url file:a'],
    ['--sentinels', 'file:a', '--sentinels takes servers, and file:a is a folder: write --url file:a'],
    ['--sentinel-name', 'main', '--sentinel-name has no effect on locks in a file'],
  ])('%s %s is refused', async (option, value, message) => {
    expect(await call('ls', option, value)).toMatchObject({ code: 64, err: expect.stringContaining(message) })
  })
})

describe('a lock that lasts while its process does', () => {
  beforeEach(async () => {
    await make().acquire('invoice:42')
  })

  test('is shown so by ls, show and top, and has no end in JSON', async () => {
    for (const args of [['ls'], ['show', 'invoice:42'], ['top']]) expect((await call(...args)).out).toContain('while it lives')
    const { held } = JSON.parse((await call('ls', '--json')).out)
    expect(held).toEqual([expect.objectContaining({ name: 'invoice:42', pid: process.pid })])
    expect(held[0]).not.toHaveProperty('expiresInMs')
  })

  test('has no end in the JSON of the dashboard', async () => {
    const url = await serve(createDashboard(make()))
    const { held } = JSON.parse((await send(`${url}/locks.json?name=invoice:42`)).text)
    expect(held).toEqual([expect.objectContaining({ name: 'invoice:42' })])
    expect(held[0]).not.toHaveProperty('expiresInMs')
  })
})

describe('doctor', () => {
  async function doctor(...args: string[]): Promise<{ code: number | null; found: string[] }> {
    const { code, out, err } = await call('doctor', '--json', ...args)
    expect(err).toBe('')
    return { code, found: JSON.parse(out).map(({ level, what }: { level: string; what: string }) => `${level}: ${what}`) }
  }

  test('says what it found about the folder', async () => {
    expect((await doctor()).found[0]).toBe(`note: locks are in the folder ${folder}. It was missing, and has been made`)
    const link = join(folder, '../link')
    symlinkSync(folder, link)
    await make().acquire('x')
    const { code, found } = await doctor('--url', `file:${link}`)
    expect(found).toEqual([
      `note: locks are in the folder ${link}, which leads to ${realpathSync(folder)}`,
      expect.stringMatching(/^note: it belongs to this user, and its rights are 7\d\d$/),
      expect.stringMatching(/^note: its .* has \d+ [GM]B free$/),
      expect.stringMatching(/^note: SQLite 3\S* of (node:sqlite|@photostructure\/sqlite) keeps the locks, in format \d+$/),
      'note: 1 other uses it now',
      'note: a lock was taken and released',
      expect.stringMatching(/^note: a lock takes [\d.]+ ms$/),
      expect.stringMatching(/^note: whoever waits is woken within [\d.]+ ms$/),
    ])
    expect(code).toBe(0)
  })

  test('counts those that were killed', async () => {
    // A held lock does not keep a process alive, and one that ends by itself leaves nothing.
    const acquire = `require('halocksmith').createLocksmith({ url: process.argv[1] }).acquire('x')`
    const code = `setInterval(() => {}, 1_000); ${acquire}.then(() => console.log('held'))`
    const holder = spawn(process.execPath, ['-e', code, place.url], { stdio: ['ignore', 'pipe', 'inherit'] })
    onTestFinished(() => void holder.kill('SIGKILL'))
    await new Promise((resolve) => holder.stdout.once('data', resolve))
    holder.kill('SIGKILL')
    await new Promise((resolve) => holder.once('exit', resolve))
    const ofUsers = (await doctor()).found.filter((what) => /\buses? it now|\bkilled\b/.test(what))
    expect(ofUsers).toEqual(['note: nobody else uses it now', 'note: 1 process was killed: what it held is free'])
  })

  test('a path that leads through a file', async () => {
    const { code, found } = await doctor('--url', `file:${process.execPath}/locks`)
    expect({ code, found }).toEqual({
      code: 2,
      found: [expect.stringMatching(/^problem: no lock could be taken: .*a part of the path is a file/)],
    })
  })
})
