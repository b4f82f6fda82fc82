// Tests halocksmith/lockfile between processes, beside the real proper-lockfile. It runs on every runtime and system, and in a bundle.
// Processes communicate through files, because Wine has no pipes to Linux.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import process from 'node:process'
import { setTimeout as delay } from 'node:timers/promises'
import lockfile, { checkSync, getHolderSync, lock, lockSync } from 'halocksmith/lockfile'

const IS_DENO = 'Deno' in globalThis
/** A mount of object storage cannot append to a file, and has no atime for the tag. */
const IS_OBJECT_STORAGE = process.env.LOCKFILE_MOUNT === 'object-storage'
const LONG = { stale: 600_000 }
const SHORT = { stale: 2_000 }
const INCREMENTS = 25
const TIMEOUT_MS = 120_000

const loadPeer = async () => (await import('proper-lockfile')).default
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

/** An `fs` option that runs `action` before the call with this index. */
function beforeCall(index, action) {
  let count = 0
  const wrap =
    (name) =>
    (...args) => {
      if (count++ === index) action()
      return fs[name](...args)
    }
  return new Proxy({}, { get: (_, name) => wrap(name) })
}

const ROLES = {
  async block(file) {
    const release = await lock(file, { ...SHORT, metadata: IS_OBJECT_STORAGE ? { url: 'second' } : 'first' })
    if (!IS_OBJECT_STORAGE) await release.setMetadata({ url: 'second' })
    fs.writeFileSync(`${file}.ready`, '')
    for (let waitedMs = 0; !fs.existsSync(`${file}.go`) && waitedMs < TIMEOUT_MS; waitedMs += 20) block(20)
    const { mtimeMs } = fs.statSync(`${file}.lock`)
    await until(() => fs.statSync(`${file}.lock`).mtimeMs > mtimeMs)
    await release()
  },
  crash(file, index) {
    const kill = () => process.kill(process.pid, 'SIGKILL') && block(TIMEOUT_MS)
    lockSync(file, { ...LONG, fs: beforeCall(Number(index), kill) })()
    fs.writeFileSync(`${file}.completed`, '')
  },
  async increment(file, style) {
    const options = { ...LONG, waitMs: TIMEOUT_MS, retries: { retries: 10_000, minTimeout: 5, maxTimeout: 20 } }
    const acquire = style === 'peer' ? await loadPeer() : lockfile[style]
    for (let i = 0; i < INCREMENTS; i++) {
      const release = await acquire(file, options)
      const count = Number(fs.readFileSync(file, 'utf8'))
      await delay(1)
      fs.writeFileSync(file, `${count + 1}`)
      await release()
    }
  },
  exit: (file) => lock(file),
}

function start(...args) {
  const child = spawn(process.execPath, [...(IS_DENO ? ['run', '--allow-all'] : []), process.argv[1], ...args], { stdio: 'inherit' })
  return { child, exited: once(child, 'exit').then(([code]) => code) }
}

async function until(condition) {
  for (const deadlineMs = Date.now() + TIMEOUT_MS; !condition(); await delay(20)) assert.ok(Date.now() < deadlineMs, `${condition}`)
}

function createFile() {
  const file = join(fs.mkdtempSync(resolve('lockfile-')), 'data')
  fs.writeFileSync(file, '0')
  return file
}

/** Sets an mtime in the distant past, in place of waiting for `stale`. */
const expire = (path) => fs.utimesSync(path, 1e9, 1e9)

function createAbandonedFile() {
  const file = createFile()
  for (const suffix of ['.lock', '.lock.owner']) fs.mkdirSync(file + suffix)
  fs.writeFileSync(`${file}.lock.owner/old.claim`, '')
  for (const suffix of ['.lock', '.lock.owner/old.claim']) expire(file + suffix)
  return file
}

/** Leaves a fresh lock whose claim names a process that does not exist. */
function createFileOfDeadHolder() {
  const file = createFile()
  lockSync(file, { fs: { rmdirSync() {}, unlinkSync() {} } })()
  const path = join(`${file}.lock.owner`, fs.readdirSync(`${file}.lock.owner`).sort()[0])
  fs.writeFileSync(path, fs.readFileSync(path, 'utf8').replace(/"pid":\d+/, `"pid":${2 ** 30}`))
  if (IS_OBJECT_STORAGE) expire(`${file}.lock`)
  return file
}

function tryLock(file, options) {
  try {
    return lockSync(file, options)
  } catch (error) {
    if (error.code !== 'ELOCKED') throw error
    return undefined
  }
}

const TESTS = {
  async 'a blocked holder keeps its lock, and is described'() {
    const file = createFile()
    const { child, exited } = start('block', file)
    await until(() => fs.existsSync(`${file}.ready`) && fs.statSync(`${file}.lock`).mtimeMs < Date.now() - 2_500)
    const { code, holder } = await lock(file, SHORT).catch((error) => error)
    assert.deepEqual([code, holder?.pid, holder?.metadata], ['ELOCKED', child.pid, { url: 'second' }])
    fs.writeFileSync(`${file}.go`, '')
    assert.equal(await exited, 0)
  },
  async 'a killed holder is replaced at the first attempt'() {
    const file = createFile()
    const { child, exited } = start('block', file)
    await until(() => fs.existsSync(`${file}.ready`))
    child.kill('SIGKILL')
    await exited
    if (IS_OBJECT_STORAGE) expire(`${file}.lock`)
    assert.equal(getHolderSync(file, LONG), null)
    lockSync(file, LONG)()
  },
  async 'the lock is recovered after a kill before any call'() {
    let untaggedCount = 0
    for (let index = 0; ; index++) {
      const file = createAbandonedFile()
      await start('crash', file, `${index}`).exited
      if (fs.existsSync(`${file}.completed`))
        return assert.ok(index > 20 && (IS_OBJECT_STORAGE || untaggedCount === 1), `${index} ${untaggedCount}`)
      // Only a kill between creating the directory and tagging it leaves a lock that has to become stale.
      if (checkSync(file, LONG)) {
        untaggedCount += 1
        expire(`${file}.lock`)
      }
      lockSync(file, LONG)()
      assert.deepEqual(
        fs.readdirSync(dirname(file)).filter((name) => !name.startsWith('.lock-')),
        ['data'],
      )
    }
  },
  'an abandoned lock has one winner, wherever the slower one pauses'() {
    for (const create of [createAbandonedFile, createFileOfDeadHolder])
      for (let index = 0, results = []; results.length !== 1; index++) {
        const file = create()
        results = []
        results.push(tryLock(file, { fs: beforeCall(index, () => results.length === 0 && results.push(tryLock(file))) }))
        assert.equal(results.filter(Boolean).length, 1, `paused before call ${index}`)
        assert.ok(results.length === 2 || index > 10)
        results.find(Boolean)()
      }
  },
  async 'an abandoned lock has one winner if a claim is published during the takeover'() {
    const file = createAbandonedFile()
    const startUntil = (method, suffix) =>
      new Promise((resolve) => {
        let isPaused = false
        const pause = (...args) => {
          if (isPaused || !args.at(-2).endsWith(suffix)) return fs[method](...args)
          isPaused = true
          resolve(() => {
            fs[method](...args)
            return result
          })
        }
        const result = lock(file, { ...LONG, fs: { [method]: pause } }).catch((error) => error)
      })
    const [resumeLate, resumeWinner] = [await startUntil('rename', '.owner'), await startUntil('rmdir', '.lock')]
    assert.equal((await resumeLate()).code, 'ELOCKED')
    await (await resumeWinner())()
  },
  'a holder whose claim was deleted keeps its lock'() {
    const file = createFile()
    const release = lockSync(file, LONG)
    fs.rmSync(`${file}.lock.owner`, { recursive: true })
    assert.equal(tryLock(file, LONG), undefined)
    release()
    lockSync(file, LONG)()
  },
  'a locked directory can be copied, renamed and deleted, and the lock does not follow it'() {
    const dir = dirname(createFile())
    const lockWhenStale = (other) => {
      for (const name of fs.readdirSync(join(other, 'data.lock.owner'))) expire(join(other, 'data.lock.owner', name))
      expire(join(other, 'data.lock'))
      const release = lockSync(join(other, 'data'), LONG)
      fs.rmSync(other, { recursive: true })
      release()
    }
    const release = lockSync(join(dir, 'data'), LONG)
    fs.cpSync(dir, `${dir}-copy`, { recursive: true })
    lockWhenStale(`${dir}-copy`)
    fs.renameSync(dir, `${dir}-renamed`)
    release()
    lockWhenStale(`${dir}-renamed`)
  },
  'a lock is granted while a virus scanner keeps its draft from being renamed'() {
    const file = createFile()
    const renameSync = () => assert.fail(Object.assign(new Error('EPERM'), { code: 'EPERM' }))
    const release = lockSync(file, { ...LONG, fs: { renameSync } })
    assert.equal(tryLock(file, LONG), undefined)
    release()
    assert.deepEqual(fs.readdirSync(dirname(file)), ['data'])
  },
  async 'no increment is lost between both call styles and proper-lockfile'() {
    const file = createFile()
    const codes = await Promise.all(['lock', 'lockSync', 'peer', 'peer'].map((style) => start('increment', file, style).exited))
    assert.deepEqual([codes, fs.readFileSync(file, 'utf8'), fs.readdirSync(dirname(file))], [[0, 0, 0, 0], `${4 * INCREMENTS}`, ['data']])
  },
  async 'each library excludes the other, also after a renewal'() {
    const peer = await loadPeer()
    const exclude = async (holder, other) => {
      const file = createFile()
      const release = await holder(file, { ...LONG, update: 1_000 })
      const { mtimeMs } = fs.statSync(`${file}.lock`)
      await assert.rejects(other(file, LONG), { code: 'ELOCKED', message: 'Lock file is already being held' })
      await until(() => fs.statSync(`${file}.lock`).mtimeMs > mtimeMs)
      assert.throws(() => other.lockSync(file, LONG), { code: 'ELOCKED' })
      await release()
      other.lockSync(file, LONG)()
    }
    await Promise.all([exclude(lockfile, peer), exclude(peer, lockfile)])
  },
  async 'a holder exits by itself, and leaves nothing behind'() {
    const file = createFile()
    assert.deepEqual([await start('exit', file).exited, fs.readdirSync(dirname(file))], [0, ['data']])
  },
}

async function main([role, ...args]) {
  if (role !== undefined) return ROLES[role](...args)
  for (const test of Object.values(TESTS)) await test()
  console.log('done')
}

void main(process.argv.slice(2))
