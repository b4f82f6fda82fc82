import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, chownSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { checkSync, lockSync } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { until } from '../support/util/until.js'

const MODULE = JSON.stringify(fileURLToPath(new URL('../../dist/lockfile/index.js', import.meta.url)))
const OPTIONS = { realpath: false, stale: 600_000 }
const IS_LINUX_ROOT = process.platform === 'linux' && process.getuid?.() === 0

let dir: string
beforeEach(() => void (dir = createTempDir()))

const toProgram = (code: string) => `const fs = require('node:fs')
  const load = () => (delete require.cache[${MODULE}], require(${MODULE}))
  const { lockSync } = load(), file = ${JSON.stringify(join(dir, 'a'))}, options = ${JSON.stringify(OPTIONS)}
  ${code}`
const run = (code: string) => spawnSync(process.execPath, ['-e', toProgram(code)], { encoding: 'utf8', timeout: 30_000 })
const isLocked = () => checkSync(join(dir, 'a'), OPTIONS)

const LISTENER = "process.on('exit', () => console.log(fs.existsSync(file + '.lock')))"

test('cleans up after later exit listeners, also with several copies of the module', () => {
  const { stdout, stderr } = run(`lockSync(file, options); load().lockSync(file + '2', options); ${LISTENER}`)
  expect([stdout, stderr, readdirSync(dir)]).toEqual(['true\n', '', []])
})

test('leaves the lock to the next process if an exit listener comes later', () => {
  const { stdout } = run(`lockSync(file, options); ${LISTENER}; process.exit()`)
  expect([stdout, isLocked()]).toEqual(['true\n', false])
})

test('an exit listener can release the lock', () => {
  const { status } = run("process.on('exit', lockSync(file, options)); process.exit()")
  expect([status, readdirSync(dir)]).toEqual([0, []])
})

/** A signal listener does not keep a process alive. */
const raise = (signal: string) => `process.kill(process.pid, '${signal}'); setTimeout(() => {}, 20_000)`

test('adds no signal listener in an ordinary directory', () => {
  expect(run('lockSync(file, options); console.log(process.eventNames().filter((name) => /^SIG/.test(String(name))))').stdout).toBe('[]\n')
})

describe.skipIf(process.platform === 'win32')('in a directory with the sticky bit', () => {
  beforeEach(() => chmodSync(dir, 0o1777))

  test.each(['SIGINT', 'SIGTERM', 'SIGHUP'])(
    'cleans up after %s, which still ends the process, also with several copies of the module',
    (name) => {
      const { signal } = run(`lockSync(file, options); load().lockSync(file + '2', options); ${raise(name)}`)
      expect([signal, readdirSync(dir)]).toEqual([name, []])
    },
  )

  test.each([
    ['on', 'before'],
    ['once', 'before'],
    ['on', 'after'],
    ['once', 'after'],
  ])('keeps the lock for a signal listener that %s() has added %s it', (method, order) => {
    const listen = `process.${method}('SIGTERM', () => setTimeout(() => (console.log(fs.existsSync(file + '.lock')), process.exit(7)), 20))`
    const steps = order === 'before' ? [listen, 'lockSync(file, options)'] : ['lockSync(file, options)', listen]
    const { status, stdout } = run(`${steps.join('; ')}; ${raise('SIGTERM')}`)
    expect([status, stdout, readdirSync(dir)]).toEqual([7, 'true\n', []])
  })

  test('cleans up after a listener that raises the signal again, with nothing else left to do', () => {
    const { signal } = run(`lockSync(file, options)
    const timer = setTimeout(() => {}, 20_000)
    process.once('SIGINT', () => (clearTimeout(timer), process.kill(process.pid, 'SIGINT')))
    process.kill(process.pid, 'SIGINT')`)
    expect([signal, readdirSync(dir)]).toEqual(['SIGINT', []])
  })

  test('cleans up beside proper-lockfile, which ends the process only if it has the only listener', () => {
    const { signal } = run(`lockSync(file, options); require('proper-lockfile').lockSync(file + '2', options); ${raise('SIGINT')}`)
    expect([signal, readdirSync(dir)]).toEqual(['SIGINT', []])
  })

  test('a signal during synchronous code still ends the process after the release', () => {
    expect(run("const release = lockSync(file, options); process.kill(process.pid, 'SIGINT'); release()").signal).toBe('SIGINT')
  })

  test('a signal during the last synchronous code still ends the process', () => {
    const { signal } = run("lockSync(file, options); process.kill(process.pid, 'SIGTERM')")
    expect([signal, readdirSync(dir)]).toEqual(['SIGTERM', []])
  })

  test('a signal long after the last release still ends the process', () => {
    expect(run(`lockSync(file, options)(); setTimeout(() => { ${raise('SIGINT')} }, 20)`).signal).toBe('SIGINT')
  })

  test.each(["process.emit('SIGINT')", "process.on('SIGTERM', () => {}).emit('SIGTERM', 'SIGTERM')"])('keeps the lock after %s', (code) => {
    const { status, stdout } = run(`lockSync(file, options); ${code}; console.log(fs.existsSync(file + '.lock'))`)
    expect([status, stdout]).toEqual([0, 'true\n'])
  })
})

test('a lost lock is an uncaught exception by default', () => {
  const result = run("lockSync(file, { ...options, update: 1000 }); fs.rmdirSync(file + '.lock'); setInterval(() => {}, 1000)")
  expect(result).toMatchObject({ status: 1, stderr: expect.stringContaining('ECOMPROMISED') })
})

test.runIf(process.platform === 'linux')('frees the lock of a terminated worker thread', async () => {
  const code = "lockSync(file, options); require('node:worker_threads').parentPort.postMessage(1); setInterval(() => {}, 1000)"
  const worker = new Worker(toProgram(code), { eval: true })
  await once(worker, 'message')
  expect(isLocked()).toBe(true)
  await worker.terminate()
  await until(() => !isLocked())
})

test.runIf(process.platform === 'linux')('replaces a killed holder that its parent has not reaped', async () => {
  const code = 'lockSync(file, options); console.log(String(process.pid)); setTimeout(() => {}, 60_000)'
  // `sleep` never waits for a child, like many programs that run as process 1 of a container.
  const parent = spawn('sh', ['-c', '"$0" -e "$1" & exec sleep 60', process.execPath, toProgram(code)])
  onTestFinished(() => void parent.kill())
  const pid = Number(await once(parent.stdout, 'data'))
  const wasLocked = isLocked()
  process.kill(pid, 'SIGKILL')
  await until(() => readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z '), { description: 'the holder is a zombie' })
  lockSync(join(dir, 'a'), OPTIONS)()
  expect([wasLocked, readdirSync(dir)]).toEqual([true, []])
})

test('npm packs nothing of a held lock', () => {
  writeFileSync(join(dir, 'package.json'), '{ "name": "app", "version": "1.0.0" }')
  using _ = lockSync(join(dir, 'package.json'))
  const { stdout } = spawnSync('npm', ['pack', '--dry-run', '--json'], { cwd: dir, encoding: 'utf8' })
  expect(Object.values(JSON.parse(stdout))).toMatchObject([{ files: [{ path: 'package.json' }] }])
})

test.runIf(IS_LINUX_ROOT)('a blocked holder keeps its lock against another user', () => {
  chmodSync(dir, 0o777)
  // The release finds the times that this test has changed.
  using _ = lockSync(join(dir, 'a'), { ...OPTIONS, onCompromised() {} })
  for (const path of readdirSync(dir, { recursive: true })) utimesSync(join(dir, `${path}`), 1, 1)
  expect(run('process.setuid(40001); lockSync(file, options)').stderr).toContain('ELOCKED')
})

test.runIf(IS_LINUX_ROOT)("explains why another user's lock stays in a sticky directory", () => {
  chmodSync(dir, 0o1777)
  run("process.setuid(40001); lockSync(file, options); process.kill(process.pid, 'SIGKILL')")
  expect(run('process.setuid(40002); lockSync(file, options)').stderr).toMatch(/EPERM.*a\.lock\. Have its owner remove it.*sticky/)
})

test.runIf(IS_LINUX_ROOT).each([
  ['a member of the group', 0o770, 40_001],
  ['root', 0o700, 0],
])("the directory's owner takes over from %s, who was killed with a strict umask", (_, mode, uid) => {
  chownSync(dir, 40_002, 40_000)
  chmodSync(dir, mode)
  const lockAs = (id: number) => `process.setgroups([40000]); process.setgid(${id}); process.setuid(${id}); lockSync(file, options)`
  expect(run(`process.umask(0o077); ${lockAs(uid)}; process.kill(process.pid, 'SIGKILL')`).signal).toBe('SIGKILL')
  expect([run(lockAs(40_002)).stderr, readdirSync(dir)]).toEqual(['', []])
})
