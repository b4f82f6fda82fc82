// @ts-check
/**
 * The worker side of `contender.ts`: its claims contend for locks while faults are injected. It records each call, its result and each
 * hold. An exclusive holder also writes to the test process's fenced resource, at the start of the hold and again at the end, without
 * checking that it still holds the lock.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe } from 'node:diagnostics_channel'
import { setTimeout as delay } from 'node:timers/promises'
import { withModeOptions } from '../../mode.mjs'
import { Random } from '../../util/random.mjs'
import { args, disconnect, onMessage, send, serializeError } from './channel.mjs'
import { EventLoopBlocker } from './event-loop-blocker.mjs'
import { createExternalClient } from './external-client.mjs'
import { GrantTracker, getLeaseManager } from './grant-tracker.mjs'
import { HistoryWriter } from './history-writer.mjs'
import { HoldRecorder } from './hold-recorder.mjs'
import { getLockMode, getPrimitive } from './lock-specs.mjs'
import { startSampling } from './sample.mjs'

// The parent process handles Ctrl-C.
process.on('SIGINT', () => {})

const { createLocksmith } = await import(args.module ?? 'halocksmith')

/** The time limit of a release or an extension while the server is unreachable. */
const REQUEST_LIMIT_MS = 5_000
/** How often a holder records the remaining validity of its lease. */
const LEASE_CHECK_MS = 50
/** Pause after a failed acquire, so that an unreachable server is not retried in a tight loop. */
const RETRY_DELAY_MS = 20
const NS_PER_MS = 1_000_000
const WAIT_MS = /** @type {const} */ ([200, 3_000])
const ABORT_MS = /** @type {const} */ ([0, 50])

/** @typedef {import('../contender.js').ContendedLock} Contended */

/** @type {import('../contender.js').ContenderArgs} */
const { source, label, seed, contended, claims, ttlMs, thinkMs, historyFile, sampled, blocks, servedWithinMs } = args
// Start sampling first, so that all resources are tracked.
const sample = sampled ? startSampling() : undefined
const history = new HistoryWriter(historyFile)
const { client, closeClient } = await createExternalClient(source)
const locksmith = createLocksmith(withModeOptions({ ttlMs, ...source.options, ...(client === undefined ? {} : { client }) }))
const blocker = new EventLoopBlocker(history, label, blocks ? new Random(seed + claims) : undefined)
const grants = new GrantTracker(await getLeaseManager(locksmith))

const choices = contended.flatMap((entry) => new Array(entry.weight).fill(entry))
const stopping = new AbortController()
const ABORTED = new Error('aborted by the contender')
const TIMED_OUT = new Error('timed out by the contender')
/** The call result to record for each error code. @type {Record<string, string>} */
const RESULTS_BY_CODE = { LOCK_TIMEOUT: 'timed out', LOCK_UNAVAILABLE: 'unavailable', LOCK_LOST: 'lost' }
/** @type {Map<number, (accepted: boolean) => void>} */
const pendingWrites = new Map()
let lastWriteId = 0

/** The current async context's call. @type {AsyncLocalStorage<{ holder: string, names: readonly string[], open: boolean }>} */
const currentCall = new AsyncLocalStorage()
subscribe('halocksmith:waiting', (message) => {
  const { name } = /** @type {{ name: string }} */ (message)
  const call = currentCall.getStore()
  // A library timer may outlive the call that set it. Multi-name calls are skipped, because they wait for one name at a time.
  if (call?.open && call.names.join() === name) history.record('queued', { holder: call.holder, name })
})

/** @param {unknown} error */
function toResult(error) {
  if (error === TIMED_OUT) return 'timed out'
  if (error === ABORTED) return 'aborted'
  const { name, code, message } = serializeError(error)
  return RESULTS_BY_CODE[code ?? ''] ?? `${name} ${code ?? 'without a code'}: ${message}`
}

/**
 * @param {string} name
 * @param {string} holder
 * @param {number} fencingToken
 * @returns {Promise<boolean>} whether the write was accepted
 */
function write(name, holder, fencingToken) {
  const id = ++lastWriteId
  return new Promise((resolve) => {
    pendingWrites.set(id, resolve)
    send({ type: 'write', id, name, holder, fencingToken })
  })
}

/** @param {number} ms how long to hold the lock; cut short when the contention stops */
async function work(ms, /** @type {HoldRecorder} */ recorder) {
  const endMs = performance.now() + ms
  for (let remainingMs = ms; remainingMs > 0 && !stopping.signal.aborted; remainingMs = endMs - performance.now()) {
    await delay(Math.min(remainingMs, LEASE_CHECK_MS), undefined, { signal: stopping.signal }).catch(() => {})
    if (remainingMs > LEASE_CHECK_MS) recorder.recordValidity()
  }
}

/**
 * Draws all random choices of a claim up front, so that a seed produces the same plans whatever the results are.
 *
 * @param {Random} random
 */
function createPlan(random) {
  const choice = /** @type {Contended} */ (random.pick(choices))
  const chance = random.next()
  const [attempts, aborts] = [chance < 0.2, chance > 0.85]
  const waitMs = servedWithinMs ?? random.intInRange(WAIT_MS)
  const abortMs = random.intInRange(ABORT_MS)
  const method = random.pick(choice.methods ?? /** @type {const} */ (['acquire', 'using']))
  return {
    choice,
    method,
    waitMs: attempts && method !== 'once' && method !== 'lead' ? 0 : waitMs,
    abortMs: aborts ? abortMs : undefined,
    priority: random.next() < 0.05 && method !== 'request' ? 1 : 0,
    holdMs: random.intInRange(choice.holdMs),
    extends: random.next() < 0.1 && method !== 'request',
    thinkMs: random.intInRange(thinkMs),
  }
}

/** @typedef {ReturnType<typeof createPlan>} Plan */

/**
 * Obtains the lock with the plan's method, runs `section` under it, and releases it.
 *
 * @param {Plan} plan
 * @param {AbortSignal} signal
 * @param {(lock: any) => Promise<void>} section
 * @returns {Promise<{ released?: boolean } | undefined>} the result of the release, if the method reports it
 */
async function withLock({ choice: { names, recipe }, method, waitMs, priority }, signal, section) {
  const name = names.length === 1 ? (names[0] ?? '') : [...names]
  const options = { priority, signal, ...(waitMs > 0 && { waitMs }), ...(recipe?.permits !== undefined && { permits: recipe.permits }) }
  const primitive = /** @type {any} */ (getPrimitive(locksmith, name, recipe))
  switch (method) {
    case 'acquire': {
      const lock = await primitive[waitMs === 0 ? 'tryAcquire' : 'acquire'](options)
      if (lock === null) return undefined
      await section(lock)
      return lock.release()
    }
    case 'using': {
      const using = waitMs === 0 ? 'tryUsing' : 'using'
      return recipe === undefined ? locksmith[using](name, options, section) : primitive[using](options, section)
    }
    case 'request': {
      const webOptions = { mode: recipe?.kind === 'read' ? 'shared' : 'exclusive', ...(waitMs === 0 ? { ifAvailable: true } : { signal }) }
      /** @type {Promise<void> | undefined} */
      let running
      const callback = (/** @type {unknown} */ lock) => {
        if (lock !== null) running = section(lock)
        return running
      }
      // After a loss, the request rejects while its callback is still running.
      return locksmith.locks.request(name, webOptions, callback).finally(() => running)
    }
    default:
      return locksmith[method](name, options, section)
  }
}

/**
 * Records the start of a hold. Must be called as soon as the lock is delivered.
 *
 * @param {string} holder
 * @param {Plan} plan
 * @param {any} lock
 */
function enter(holder, { choice: { names, recipe }, method }, lock) {
  const deliveredNs = blocker.getEarliestDeliveryNs(method)
  const elapsedMs = () => Number(process.hrtime.bigint() - deliveredNs) / NS_PER_MS
  const { fencingToken, signal, remainingMs } = lock
  const mode = { ...getLockMode(recipe), limit: getLimit(recipe) }
  const holds = names.map((name) => ({ name, holder, fencingToken, ...mode, ...grants.describe(name, fencingToken) }))
  if (method === 'request') {
    // A Web Lock does not report its lease. Its holder relies on the guaranteed one, so a shorter lease shows as an overlap.
    const guaranteed = {
      signal,
      get remainingMs() {
        return (2 * ttlMs) / 3 - elapsedMs()
      },
    }
    return new HoldRecorder(guaranteed, history, holds)
  }
  // A loss can be detected in a microtask between the resolution of `acquire()` and this code.
  if (method !== 'acquire' || !signal.aborted) {
    history.record('start', { holder, names, method, ttlMs, remainingMs: Math.min(remainingMs, ttlMs), uncertaintyMs: elapsedMs() })
  }
  return new HoldRecorder(lock, history, holds)
}

/** Returns the lock's total number of permits, or undefined if unlimited. @param {Contended['recipe']} recipe */
function getLimit(recipe) {
  if (recipe?.kind === 'semaphore') return recipe.limit
  return recipe?.kind === 'read' || recipe?.kind === 'write' ? undefined : 1
}

/**
 * @param {string} holder
 * @param {Plan} plan
 * @param {any} lock
 * @param {HoldRecorder} recorder
 */
async function runSection(holder, plan, lock, recorder) {
  blocker.reach('start')
  const { names, recipe } = plan.choice
  const writes = async () => {
    // The tokens of concurrent holders are not ordered, so only exclusive holders write.
    if (getLockMode(recipe).exclusive) await Promise.all(names.map((name) => write(name, holder, lock.fencingToken)))
  }
  const extend = async () => {
    history.record('ask', { holder, call: 'extend', names, boundMs: REQUEST_LIMIT_MS })
    history.record('told', { holder, answer: await lock.extend().then(() => 'extended', toResult) })
  }
  await writes()
  await Promise.all([work(plan.holdMs, recorder), plan.extends && extend()])
  await writes()
  blocker.reach('end')
  recorder.end()
}

/**
 * Carries out a plan. For every method, the wait for the lock and its release are recorded as separate calls.
 *
 * @param {string} holder
 * @param {Plan} plan
 * @returns {Promise<boolean>} whether the lock was held
 */
async function hold(holder, plan) {
  const { method, waitMs, abortMs, priority } = plan
  const { names, recipe } = plan.choice
  const abort = new AbortController()
  // Web Locks have no `waitMs`.
  const timeoutMs = abortMs ?? (method === 'request' ? waitMs : undefined)
  const timer = timeoutMs === undefined ? undefined : setTimeout(() => abort.abort(abortMs === undefined ? TIMED_OUT : ABORTED), timeoutMs)
  // Callers of `once()` wait for a result, not for their turn.
  const context = { holder, names, open: method !== 'once' }
  let wasHeld = false
  const section = async (/** @type {any} */ lock) => {
    const recorder = enter(holder, plan, lock)
    clearTimeout(timer)
    context.open = false
    // After a loss, `lead()` waits again and repeats the callback. That wait is recorded as part of the release.
    history.record('told', { holder, answer: wasHeld && method === 'lead' ? 'lost' : 'granted' })
    wasHeld = true
    await runSection(holder, plan, lock, recorder)
    history.record('ask', { holder, call: 'release', names, boundMs: REQUEST_LIMIT_MS + (method === 'lead' ? waitMs : 0) })
  }
  const removeClaim = grants.addClaim(names)
  history.record('ask', { holder, call: waitMs === 0 ? 'attempt' : 'acquire', names, boundMs: waitMs, priority, limit: getLimit(recipe) })
  const answer = await currentCall.run(context, withLock, plan, abort.signal, section).then(
    (result) => {
      if (wasHeld) return result?.released === false ? 'lost' : 'released'
      return method === 'once' ? 'shared' : 'busy'
    },
    (error) => {
      // A single attempt times out only if the store did not serve it, and then has that failure as its cause.
      if (waitMs === 0 && error.code === 'LOCK_TIMEOUT' && error.cause !== undefined) return 'unavailable'
      const isLoss = (method === 'lead' && error.code === 'LOCK_TIMEOUT') || (method === 'request' && error.name === 'AbortError')
      return wasHeld && isLoss ? 'lost' : toResult(error)
    },
  )
  history.record('told', { holder, answer })
  clearTimeout(timer)
  context.open = false
  removeClaim()
  return wasHeld
}

/** @param {number} claimant */
async function contend(claimant) {
  const random = new Random(seed + claimant)
  while (!stopping.signal.aborted) {
    const plan = createPlan(random)
    const held = await hold(`${label}.${claimant}`, plan)
    await delay(held ? plan.thinkMs : RETRY_DELAY_MS)
  }
}

/** Acquires each lock once more. @param {number} waitMs */
async function acquireAll(waitMs) {
  const single = contended.filter(
    ({ names }, i) => names.length === 1 && contended.findIndex((entry) => entry.names.join() === names.join()) === i,
  )
  const plan = { waitMs, abortMs: undefined, priority: 0, holdMs: 0, extends: false, thinkMs: 0 }
  const endMs = performance.now() + waitMs
  const acquireOne = async (/** @type {Contended} */ choice, /** @type {number} */ i) => {
    while (!(await hold(`${label}.last${i}`, { ...plan, choice, method: 'acquire' }))) {
      // If a replica acknowledges a grant too late, the acquire is rejected immediately regardless of waitMs, so retry.
      if (source.options.minReplicas === undefined || performance.now() > endMs) return
      await delay(RETRY_DELAY_MS)
    }
  }
  await Promise.all(single.map(acquireOne))
}

/** @type {Promise<unknown>} */
let contending = Promise.resolve()

onMessage(async ({ type, id, accepted, waitMs, file, point, durationMs }) => {
  if (type === 'written') {
    pendingWrites.get(id)?.(accepted)
    pendingWrites.delete(id)
  } else if (type === 'go') {
    contending = Promise.all(Array.from({ length: claims }, (_, i) => contend(i)))
  } else if (type === 'block') {
    blocker.schedule(point, durationMs)
  } else if (type === 'turn') {
    history.switchTo(file)
    send({ type: 'turned' })
  } else if (type === 'sample') {
    send({ type: 'sampled', sample: sample?.() })
  } else if (type === 'settle') {
    stopping.abort()
    await acquireAll(waitMs)
    await contending
    blocker.close()
    let stage = 'locksmith.close()'
    // Only fires if the process does not exit, and then says why.
    setTimeout(() => console.error(`still running after ${stage}: ${process.getActiveResourcesInfo()}`), 20_000).unref()
    await locksmith.close()
    stage = 'closing the client'
    await closeClient()
    stage = 'everything was closed'
    history.close()
    disconnect()
  }
})
// Connect and warm up the code before the contention starts. The server may already be failing, which is expected.
await locksmith
  .using('warm-up', { ttlMs }, () => {})
  .catch((/** @type {any} */ error) => {
    if (error.code !== 'LOCK_UNAVAILABLE') throw error
  })
send({ type: 'ready' })
