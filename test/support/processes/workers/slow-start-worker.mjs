// A process that gets little CPU time while it starts: `createLocksmith()` is slow, and the thread of `renewInThread` takes longer than a
// lease to load its driver. It runs one scenario, and sends the result.

import { AsyncLocalStorage } from 'node:async_hooks'
import { createRequire } from 'node:module'
import threads from 'node:worker_threads'
import { args, send } from './channel.mjs'

const TTL_MS = 3_000
const SET_UP_MS = 400
const block = (durationMs) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs)

/** Runs in the thread. MongoDB's driver is loaded by a further thread, and the client for Redis is part of the script. */
const DELAY_DRIVER = `
  const delay = () => (${block})(${TTL_MS + 500})
  const [Module, threads] = [require('node:module'), require('node:worker_threads')]
  const load = Module._load
  let delayCount = 0
  Module._load = (name, ...rest) => (/^(pg|mysql2)$/.test(name) && delayCount++ === 0 && delay(), load(name, ...rest))
  threads.Worker = new Proxy(threads.Worker, { construct: (target, args) => (delay(), new target(...args)) })
  if (threads.workerData.source.name === 'Redis') delay()`

threads.Worker = new Proxy(threads.Worker, {
  construct: (Worker, [file, options]) =>
    options.name === 'halocksmith-thread'
      ? new Worker(`${DELAY_DRIVER}; require(${JSON.stringify(file)})`, { ...options, eval: true })
      : new Worker(file, options),
})

const require = createRequire(import.meta.url)
const { createLocksmith, onLockEvent } = require('halocksmith')
const locksmith = createLocksmith({
  url: args.url,
  renewInThread: true,
  get ttlMs() {
    block(SET_UP_MS)
    return TTL_MS
  },
})

const SCENARIOS = {
  /** The wait for the thread is longer than `waitMs`. */
  block: () =>
    locksmith.using('slow-start', { waitMs: TTL_MS }, (lock) => {
      block(TTL_MS + 200)
      return lock.state
    }),

  async order() {
    const [order, aborting] = [[], new AbortController()]
    const labels = new AsyncLocalStorage()
    process.on('worker', (worker) => worker.on('message', (message) => order.push(message)))
    onLockEvent('halocksmith:granted', () => order.push(labels.getStore()))
    const request = (label, options, name = 'slow-order') => labels.run(label, () => locksmith.using(name, options, () => {}))
    const requests = [
      request('with a signal', { signal: new AbortController().signal }),
      request('aborted', { signal: aborting.signal }).catch((reason) => order.push(reason)),
      request('plain'),
      request('long lease', { ttlMs: 600_000 }),
      request('another name', { ttlMs: 600_000 }, 'slow-other'),
    ]
    aborting.abort('rejected')
    await Promise.all(requests)
    return order
  },

  /** Nothing here may wait for the thread. */
  async undelayed() {
    const [log, aborting] = [[], new AbortController()]
    process.on('worker', (worker) => worker.on('message', (message) => log.push(message)))
    onLockEvent('halocksmith:ungranted', ({ name, reason }) => log.push(`${name} ${reason}`))
    const aborted = locksmith.acquire('slow-abort', { signal: aborting.signal }).catch(() => {})
    aborting.abort()
    await aborted
    await locksmith.using('slow-abort', { autoExtend: false }, () => log.push('fixed lease'))
    const limiter = require('halocksmith/rate-limit').createRateLimiter(locksmith, 'slow', { maxCalls: 1, windowMs: 300, concurrency: 1 })
    await limiter.using(() => log.push('limiter'))
    return log
  },

  /** The callback would outlast the grace period if its requests waited for the thread. */
  close: () =>
    locksmith.using('slow-outer', { ttlMs: 600_000 }, async (lock) => {
      const request = () => locksmith.acquire('slow-inner').catch((error) => error.code)
      const before = request()
      void locksmith.close()
      return [await before, await request(), lock.state]
    }),
}

const result = await SCENARIOS[args.scenario]().catch((error) => error.message)
await locksmith.close()
send({ type: 'result', result })
