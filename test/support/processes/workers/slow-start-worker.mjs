// A process in which the thread of `renewInThread` takes longer than a lease to load its driver. It runs one scenario, and sends the result.

import { AsyncLocalStorage } from 'node:async_hooks'
import { createRequire } from 'node:module'
import threads from 'node:worker_threads'
import { args, send } from './channel.mjs'

const TTL_MS = 3_000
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
const { createLocksmith } = require('halocksmith')
const { createRateLimiter } = require('halocksmith/rate-limit')
const locksmith = createLocksmith({ url: args.url, renewInThread: true, ttlMs: TTL_MS })

/** Blocks the event loop for longer than a lease. Resolves to the number of holders that the store then has. */
async function blockAndCount(name) {
  block(TTL_MS + 200)
  return (await locksmith.query({ name })).held.length
}

/** Calls `close()` when a call of each style has its lock. Resolves to the number of calls that ran, and to their distinct errors. */
async function closeBeforeStart(drainMs) {
  const prefix = `drain-${drainMs}:`
  let runCount = 0
  const run = ({ signal }) => {
    signal.throwIfAborted()
    runCount += 1
  }
  const calls = [
    locksmith.using(`${prefix}using`, run),
    locksmith.tryOnce(`${prefix}tryOnce`, run),
    locksmith.lead(`${prefix}lead`, run),
    locksmith.locks.request(`${prefix}request`, run),
    locksmith.acquire(`${prefix}acquire`).then((lock) => {
      run(lock)
      return lock.release()
    }),
  ]
  const settling = Promise.allSettled(calls)
  while ((await locksmith.query({ prefix })).held.length + runCount < calls.length);
  await locksmith.close({ drainMs })
  const codes = (await settling).flatMap(({ reason }) => reason?.code ?? [])
  return [runCount, ...new Set(codes)]
}

const SCENARIOS = {
  drain: () => closeBeforeStart(60_000),
  shortDrain: () => closeBeforeStart(1),

  /** The wait for the thread is longer than `waitMs`. */
  block: () =>
    locksmith.using('slow-start', { waitMs: TTL_MS }, (lock) => {
      block(TTL_MS + 200)
      return lock.state
    }),

  async restore() {
    const other = createLocksmith({ url: args.url, ttlMs: TTL_MS })
    const lock = await locksmith.restore((await other.acquire('slow-restore')).serialize())
    return blockAndCount(lock.name).finally(() => other.close())
  },

  limiter: () =>
    createRateLimiter(locksmith, 'slow', { maxCalls: 1, windowMs: 300, concurrency: 1 }).using(() => blockAndCount('slow:concurrency')),

  /** With two limits, a call takes a turn, whose lease is short. */
  async turn() {
    const log = []
    process.on('worker', (worker) => worker.on('message', (message) => message === 'loaded' && log.push(message)))
    const limiter = createRateLimiter(locksmith, 'turns', { maxCalls: 1, maxWeight: 10, windowMs: 100 })
    await Promise.all([1, 2, 3].map(() => limiter.using(() => log.push('call'))))
    return log
  },

  async order() {
    const order = []
    const labels = new AsyncLocalStorage()
    process.on('worker', (worker) => worker.on('message', (message) => message === 'loaded' && order.push(message)))
    const semaphore = locksmith.semaphore('slow-order', 4)
    const request = (label, options) => labels.run(label, () => semaphore.using(options, () => order.push(labels.getStore())))
    await Promise.all([
      request('with a signal', { signal: new AbortController().signal }),
      request('plain', {}),
      request('default lease', { ttlMs: 30_000 }),
      request('fixed lease', { autoExtend: false }),
    ])
    return order
  },

  async abort() {
    const [log, aborting] = [[], new AbortController()]
    process.on('worker', (worker) => {
      worker.on('message', (message) => message === 'loaded' && log.push(message))
      setImmediate(() => aborting.abort('rejected'))
    })
    await locksmith.using('slow-abort', { signal: aborting.signal }, () => log.push('started')).catch((reason) => log.push(reason))
    await locksmith.using('slow-abort', { autoExtend: false }, () => log.push('next holder'))
    return log
  },

  /** The callback would outlast the grace period if its requests waited for the thread. */
  close: () =>
    locksmith.using('slow-outer', { ttlMs: 600_000, autoExtend: false }, async (lock) => {
      const request = () => locksmith.acquire('slow-inner').catch((error) => error.code)
      const before = request()
      while ((await locksmith.query({ name: 'slow-inner' })).held.length === 0);
      void locksmith.close()
      return [await before, await request(), lock.state]
    }),
}

const result = await SCENARIOS[args.scenario]().catch((error) => error.message)
await locksmith.close()
send({ type: 'result', result })
