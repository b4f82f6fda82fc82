// @ts-check
/**
 * Uses locks with browser globals, as in Jest's jsdom environment: timers return numbers, some globals are missing, and classes differ
 * from those of Node.js. Reports the results, and exits when nothing keeps the process alive.
 */

/** @type {Record<string, any>} */
const browser = globalThis
const node = { setTimeout, setInterval, AbortSignal, Event, EventTarget, URL }

/** Has the interface of an `AbortSignal`, but is not an instance of the Node.js class. */
class Signal {
  aborted = false
  /** @type {unknown} */
  reason = undefined
  #events = new node.EventTarget()
  /** @param {string} type @param {(this: Signal) => void} listener */
  addEventListener(type, listener) {
    this.#events.addEventListener(type, () => listener.call(this), { once: true })
  }
  removeEventListener() {}
  abort() {
    this.aborted = true
    this.#events.dispatchEvent(new node.Event('abort'))
  }
}

browser.setTimeout = (/** @type {Parameters<typeof setTimeout>} */ ...args) => Number(node.setTimeout(...args))
browser.setInterval = (/** @type {Parameters<typeof setInterval>} */ ...args) => Number(node.setInterval(...args))
for (const name of ['setImmediate', 'clearImmediate', 'structuredClone', 'TextEncoder', 'TextDecoder']) delete browser[name]
for (const name of ['AbortController', 'AbortSignal', 'Event', 'EventTarget']) browser[name] = class {}
browser.URL = class extends node.URL {}

const halocksmith = require('halocksmith')
const memory = require('halocksmith/memory')
const testing = require('halocksmith/testing')
const ioredis = require('ioredis-6')

const url = process.env.REDIS_URL ?? ''
const client = new ioredis.Redis(url)
const store = new testing.TestStore()
const locksmiths = {
  'own connection': halocksmith.createLocksmith({ url: /** @type {any} */ (new node.URL(url)) }),
  'ioredis client': halocksmith.createLocksmith({ client }),
  MemoryStore: halocksmith.createLocksmith({ store: new memory.MemoryStore() }),
  TestStore: halocksmith.createLocksmith({ store }),
}

/** @param {import('halocksmith').Locksmith} locksmith */
async function exercise(locksmith) {
  const signal = new Signal()
  const lock = await locksmith.acquire('k', { waitMs: 5_000, ttlMs: 300 })
  const waiting = locksmith.acquire('k', { signal: /** @type {any} */ (signal) }).catch((error) => error.name)
  // Longer than the lease, so that it must be renewed.
  await new Promise((resolve) => node.setTimeout(resolve, 400))
  signal.abort()
  const { released } = await lock.release()
  return { held: lock.signal instanceof node.AbortSignal && released, aborted: await waiting }
}

async function main() {
  /** @type {Record<string, unknown>} */
  const outcomes = {}
  for (const [name, locksmith] of Object.entries(locksmiths)) outcomes[name] = await exercise(locksmith).catch((error) => error.message)
  const lock = await locksmiths.TestStore.acquire('lost')
  await store.loseLock('lost')
  outcomes.lost = lock.state
  await locksmiths.MemoryStore.acquire('held on')
  await Promise.all([locksmiths['own connection'].close(), locksmiths['ioredis client'].close()])
  client.disconnect()
  process.send?.({ type: 'done', outcomes })
  process.disconnect()
}

void main()
