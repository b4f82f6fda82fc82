// Reads one JSON request per line from stdin, and writes one JSON reply per line. It runs on every supported runtime.

import process from 'node:process'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'

const config = JSON.parse(process.argv[2])
const { options, transaction, close } = typeof config === 'string' ? await import(config) : { options: config }
const locksmith = createLocksmith(options)
const locks = new Map()

function trackLock(name, lock) {
  locks.set(name, lock)
  return lock?.fencingToken ?? null
}

const methods = {
  reachUptime: (uptimeMs) => delay(Math.max(0, uptimeMs - performance.now())),
  acquire: async (name, options) => trackLock(name, await locksmith.acquire(name, options)),
  tryAcquire: async (name) => trackLock(name, await locksmith.tryAcquire(name)),
  block: (durationMs) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs),
  // extend() queries the store, so the result does not depend on this process's local state.
  async confirm(name) {
    await locks.get(name).extend()
    return locks.get(name).state
  },
  async guard(name) {
    const { guard } = await import('halocksmith/fence')
    let result = 'not run'
    await transaction(async (tx) => {
      await guard(locks.get(name), tx)
      result = 'committed'
    })
    return result
  },
  release: (name) => locks.get(name).release(),
}

for await (const line of createInterface({ input: process.stdin })) {
  const [method, ...args] = JSON.parse(line)
  try {
    console.log(JSON.stringify({ value: await methods[method](...args) }))
  } catch (error) {
    console.log(JSON.stringify({ error: `${error.code}: ${error.message}` }))
  }
}
await locksmith.close()
await close?.()
