// A process on a client. Each line of its input names one of the operations below, and it answers with a line of JSON.
import fs from 'node:fs'
import { createRequire } from 'node:module'
import { hostname } from 'node:os'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'

const [packageDir, library] = process.argv.slice(2)
const require = createRequire(`${packageDir}/`)
const lockfile = require(library)

/** By file. */
const releases = new Map()
const losses = []

const withDefaults = (file, options) => ({ realpath: false, onCompromised: () => losses.push(file), ...options })

/** Returns false if the lock is held. Any other error reaches the test. */
async function tryLock(file, options) {
  try {
    releases.set(file, await lockfile.lock(file, withDefaults(file, options)))
    return true
  } catch (error) {
    if (error.code !== 'ELOCKED') throw error
    return false
  }
}

/** Reads the server's directory. A holder without an owner file has fallen back to the lease, which does not make a race safe. */
function hasOwnerFile(file) {
  const dir = `${file.replace('/run/share/', '/run/export/')}.lock.owner`
  const names = fs.existsSync(dir) ? fs.readdirSync(dir).filter((name) => name.startsWith(`._${process.pid}-`)) : []
  return names.some((name) => fs.readFileSync(`${dir}/${name}`, 'utf8').includes(`"hostname":"${hostname()}"`))
}

const operations = {
  tryLock,
  hasOwnerFile,
  identify: () => ({ pid: process.pid, hostname: hostname() }),
  release: (file) => releases.get(file)(),
  setMetadata: (file, metadata) => releases.get(file).setMetadata(metadata),
  check: (file, options) => lockfile.check(file, withDefaults(file, options)),
  getHolder: (file, options) => lockfile.getHolder(file, withDefaults(file, options)),
  getLosses: () => losses,

  /** Adds to a counter under the lock. The counter and the mark of the holder are in the guest's memory, where no cache can hide an overlap. */
  async count(file, options, counter, times) {
    for (let done = 0; done < times; await delay(Math.random() * 20)) {
      await operations.check(file, options)
      if (!(await tryLock(file, options))) continue
      fs.mkdirSync(`${counter}.holder`)
      if (library !== 'proper-lockfile' && !hasOwnerFile(file)) throw new Error('the holder has no owner file')
      const value = Number(fs.readFileSync(counter, 'utf8'))
      await delay(5)
      fs.writeFileSync(counter, `${value + 1}`)
      fs.rmdirSync(`${counter}.holder`)
      await operations.release(file)
      done++
    }
  },

  /** Tries to lock while each `readdir` fails as it does when another client removes the directory during the call. Returns those errors too. */
  async tryLockWithStaleListings(file, options, dir, serverDir) {
    fs.mkdirSync(`${dir}/removed`)
    const fd = fs.openSync(`${dir}/removed`)
    fs.rmdirSync(`${serverDir}/removed`)
    const errnos = new Set()
    const readdir = (_, callback) =>
      fs.readdir(`/proc/self/fd/${fd}`, (error, names) => {
        errnos.add(error?.errno)
        callback(error, names)
      })
    return { isAcquired: await tryLock(file, { ...options, fs: { readdir } }), errnos: [...errnos] }
  },

  async useSqliteStore(dir) {
    const locksmith = require('halocksmith').createLocksmith({ url: `file:${dir}` })
    await locksmith.using('name', () => {}).finally(() => locksmith.close())
  },
}

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...args] = JSON.parse(line)
  try {
    console.log(JSON.stringify({ result: await operations[name](...args) }))
  } catch (error) {
    console.log(JSON.stringify({ error: { message: error.message, code: error.code } }))
  }
}
