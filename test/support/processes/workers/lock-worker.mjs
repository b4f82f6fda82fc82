// @ts-check
/**
 * The worker side of `lock-worker.ts`: runs lock operations on request, and reports lost locks. Timestamps come from the machine-wide
 * monotonic clock.
 */

import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { BareRedis } from '../../../../scripts/servers/bare-redis.mjs'
import { withModeOptions } from '../../mode.mjs'
import { block } from './block.mjs'
import { args, disconnect, onMessage, send, serializeError } from './channel.mjs'
import { runCycles } from './cycles.mjs'
import { createExternalClient } from './external-client.mjs'
import { fencedWrite } from './history-writer.mjs'
import { acquireFrom, getPrimitive } from './lock-specs.mjs'
import { suspendLongTimers } from './long-timers.mjs'

const { createLocksmith } = await import(args.module ?? 'halocksmith')
const { client } = await createExternalClient(args)
const locksmithOptions = client === undefined ? args.locksmith : { ...args.locksmith, client }
const locksmith = createLocksmith(args.module ? locksmithOptions : withModeOptions(locksmithOptions))

/** @type {Map<string, any>} */
const held = new Map()
/** @type {Map<string, AbortController>} */
const pending = new Map()
/** @type {AbortController | undefined} */
let cycling
/** @type {Map<string, { timer: NodeJS.Timeout, samples: object[] }>} */
const probes = new Map()
let lastHandle = 0

const now = () => process.hrtime.bigint()

/** @param {string} handle */
function getLock(handle) {
  const lock = held.get(handle)
  if (!lock) throw new Error(`unknown lock handle '${handle}'`)
  return lock
}

/**
 * @param {string} handle
 * @param {any} lock
 */
function track(handle, lock) {
  const atNs = now()
  held.set(handle, lock)
  const { fencingToken, name, names, signal } = lock
  const reportLoss = () => send({ type: 'lost', handle, fencingToken, atNs: now(), error: serializeError(signal.reason) })
  if (signal.aborted) reportLoss()
  else signal.addEventListener('abort', reportLoss, { once: true })
  return { handle, fencingToken, name, names, state: lock.state, remainingMs: lock.remainingMs, atNs }
}

/** @param {string} handle */
function snapshot(handle) {
  const lock = getLock(handle)
  // Read the time first. Otherwise a process that is stopped during the check would appear to have held the lock after it resumed.
  const atNs = now()
  const { state, remainingMs, signal } = lock
  let error
  try {
    lock.assertHeld()
  } catch (reason) {
    error = serializeError(reason)
  }
  return { state, remainingMs, aborted: signal.aborted, held: error === undefined, error, atNs }
}

/**
 * @param {'acquire' | 'tryAcquire'} method
 * @param {any} request
 */
async function acquire(method, { handle = `#${++lastHandle}`, name, recipe, options }) {
  const controller = new AbortController()
  pending.set(handle, controller)
  try {
    const lock = await acquireFrom(getPrimitive(locksmith, name, recipe), method, recipe, { ...options, signal: controller.signal })
    return lock && track(handle, lock)
  } finally {
    pending.delete(handle)
  }
}

/** @type {Record<string, (params: any) => unknown>} */
const methods = {
  acquire: (request) => acquire('acquire', request),
  tryAcquire: (request) => acquire('tryAcquire', request),
  abort: ({ handle, reason }) => pending.get(handle)?.abort(new Error(reason)),
  release: async ({ handle }) => ({ ...(await getLock(handle).release()), atNs: now() }),
  extend: ({ handle, ttlMs }) => getLock(handle).extend(ttlMs),
  look: ({ handle }) => snapshot(handle),
  serialize: ({ handle }) => getLock(handle).serialize(),
  restore: async ({ handle = `#${++lastHandle}`, serialized }) => track(handle, await locksmith.restore(serialized)),
  tryOnce: async ({ name, options }) => (await locksmith.tryOnce(name, options, () => {})).ran,
  lead: ({ name, options }) =>
    new Promise((resolve, reject) => {
      const runTerm = (/** @type {any} */ lock) => {
        resolve(track(name, lock))
        return once(lock.signal, 'abort')
      }
      locksmith.lead(name, options, runTerm).catch(reject)
    }),
  tryCall: async ({ name, limits, options }) => {
    const { createRateLimiter } = await import('halocksmith/rate-limit')
    return (await createRateLimiter(locksmith, name, limits).tryUsing(options, () => {})).ran
  },
  query: ({ filter }) => locksmith.query(filter),
  forceRelease: ({ name }) => locksmith.forceRelease(name),
  close: () => locksmith.close(),
  leave: disconnect,
  exit: () => process.exit(),

  suspendLongTimers: ({ suspended }) => suspendLongTimers(suspended),
  block: ({ ms }) => block(ms),
  occupy: async ({ request, ms, computes, file }) => {
    const { handle } = await acquire('acquire', request)
    if (file) writeFileSync(file, 'entered')
    const endMs = performance.now() + ms
    if (computes) while (performance.now() < endMs);
    else block(ms)
    return snapshot(handle)
  },

  startSampling: ({ handle, everyMs = 1 }) => {
    const samples = /** @type {object[]} */ ([snapshot(handle)])
    probes.set(handle, { samples, timer: setInterval(() => samples.push(snapshot(handle)), everyMs) })
  },
  stopSampling: ({ handle }) => {
    const probe = probes.get(handle)
    clearInterval(probe?.timer)
    probes.delete(handle)
    // The state may have changed since the timer last ran.
    return probe === undefined ? [] : [...probe.samples, snapshot(handle)]
  },

  fencedWrite: async ({ handle, port, key, value }) => {
    const redis = await BareRedis.connect({ port })
    try {
      return await fencedWrite(redis, key, getLock(handle).fencingToken, value)
    } finally {
      redis.close()
    }
  },

  cycle: async (job) => {
    cycling = new AbortController()
    return runCycles(locksmith, job, cycling.signal)
  },
  stopCycles: () => cycling?.abort(new Error('the test stopped the cycles')),
}

onMessage(async ({ type, id, method, params }) => {
  if (type !== 'call') return
  try {
    const call = methods[method]
    if (!call) throw new Error(`unknown lock worker method '${method}'`)
    send({ type: 'result', id, value: await call(params ?? {}) })
  } catch (error) {
    send({ type: 'result', id, error: serializeError(error) })
  }
})
send({ type: 'ready' })
