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
import { createExternalClient } from './external-client.mjs'
import { HistoryWriter } from './history-writer.mjs'
import { HoldRecorder } from './hold-recorder.mjs'
import { acquireFrom, getLockMode, getPrimitive } from './lock-specs.mjs'
import { startSampling } from './sample.mjs'

// The parent process handles Ctrl-C.
process.on('SIGINT', () => {})

const { createLocksmith } = await import('halocksmith')

/** The time limit of a release or an extension while the server is unreachable. */
const REQUEST_LIMIT_MS = 5_000
/** How often a holder records the remaining validity of its lease. */
const LEASE_CHECK_MS = 50
/** Pause after a failed acquire, so that an unreachable server is not retried in a tight loop. */
const RETRY_DELAY_MS = 20
const WAIT_MS = /** @type {const} */ ([200, 3_000])
const ABORT_MS = /** @type {const} */ ([0, 50])

/** @typedef {import('../contender.js').ContendedLock} Contended */

/** @type {import('../contender.js').ContenderArgs} */
const { source, label, seed, contended, claims, ttlMs, thinkMs, historyFile, sampled } = args
// Start sampling first, so that all resources are tracked.
const sample = sampled ? startSampling() : undefined
const history = new HistoryWriter(historyFile)
const { client, closeClient } = await createExternalClient(source)
const locksmith = createLocksmith(withModeOptions({ ...source.options, ...(client === undefined ? {} : { client }) }))

const choices = contended.flatMap((entry) => new Array(entry.weight).fill(entry))
const stopping = new AbortController()
const ABORTED = new Error('aborted by the contender')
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

/**
 * Makes a call, and records its invocation and its result.
 *
 * @template T
 * @param {{ holder: string, call: import('../../histories/history.js').CallKind, names: readonly string[], boundMs: number }} invocation
 * @param {() => Promise<{ answer: string, value?: T }>} invoke
 * @returns {Promise<T | undefined>}
 */
async function call(invocation, invoke) {
  history.record('ask', invocation)
  const { holder, names } = invocation
  const context = { holder, names, open: true }
  const { answer, value } = await currentCall.run(context, () => invoke().catch((error) => ({ answer: toResult(error), value: undefined })))
  context.open = false
  history.record('told', { holder, answer })
  return value
}

/** @param {unknown} error */
function toResult(error) {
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
  const waitMs = random.intInRange(WAIT_MS)
  const abortMs = random.intInRange(ABORT_MS)
  return {
    choice,
    waitMs: attempts ? 0 : waitMs,
    abortMs: aborts ? abortMs : undefined,
    priority: random.next() < 0.05 ? 1 : 0,
    holdMs: random.intInRange(choice.holdMs),
    extends: random.next() < 0.1,
    thinkMs: random.intInRange(thinkMs),
  }
}

/** @typedef {ReturnType<typeof createPlan>} Plan */

/**
 * @param {string} holder
 * @param {Plan} plan
 * @returns {Promise<{ lock: any, stay: HoldRecorder } | undefined>} undefined if the lock was not acquired
 */
async function claim(holder, { choice: { names, recipe }, waitMs, abortMs, priority }) {
  const abort = new AbortController()
  const timer = abortMs === undefined ? undefined : setTimeout(() => abort.abort(ABORTED), abortMs)
  const method = waitMs === 0 ? 'tryAcquire' : 'acquire'
  const options = { ttlMs, priority, signal: abort.signal, ...(waitMs > 0 && { waitMs }) }
  const weight = getLockMode(recipe)
  const limit = getLimit(recipe)
  const invocation = { holder, call: waitMs === 0 ? 'attempt' : 'acquire', names, boundMs: waitMs, priority, limit }
  try {
    return await call(/** @type {any} */ (invocation), async () => {
      const primitive = getPrimitive(locksmith, names.length === 1 ? (names[0] ?? '') : [...names], recipe)
      const lock = await acquireFrom(primitive, method, recipe, options)
      if (lock === null) return { answer: 'busy' }
      const holds = names.map((name) => ({ name, holder, fencingToken: lock.fencingToken, ...weight, limit }))
      return { answer: 'granted', value: { lock, stay: new HoldRecorder(lock, history, holds) } }
    })
  } finally {
    clearTimeout(timer)
  }
}

/** Returns the lock's total number of permits, or undefined if unlimited. @param {Contended['recipe']} recipe */
function getLimit(recipe) {
  if (recipe?.kind === 'semaphore') return recipe.limit
  return recipe?.kind === 'read' || recipe?.kind === 'write' ? undefined : 1
}

/**
 * @param {string} holder
 * @param {Plan} plan
 */
async function hold(holder, plan) {
  const held = await claim(holder, plan)
  if (held === undefined) return false
  const { lock, stay: recorder } = held
  const { names, recipe } = plan.choice
  const writes = async () => {
    // The tokens of concurrent holders are not ordered, so only exclusive holders write.
    if (getLockMode(recipe).exclusive) await Promise.all(names.map((name) => write(name, holder, lock.fencingToken)))
  }
  const extend = async () => {
    await lock.extend()
    return { answer: 'extended' }
  }
  await writes()
  await Promise.all([
    work(plan.holdMs, recorder),
    plan.extends && call({ holder, call: 'extend', names, boundMs: REQUEST_LIMIT_MS }, extend),
  ])
  await writes()
  recorder.end()
  await call({ holder, call: 'release', names, boundMs: REQUEST_LIMIT_MS }, async () => {
    const { released } = await lock.release()
    return { answer: released ? 'released' : 'lost' }
  })
  return true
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
    while (!(await hold(`${label}.last${i}`, { ...plan, choice }))) {
      // If a replica acknowledges a grant too late, the acquire is rejected immediately regardless of waitMs, so retry.
      if (source.options.minReplicas === undefined || performance.now() > endMs) return
      await delay(RETRY_DELAY_MS)
    }
  }
  await Promise.all(single.map(acquireOne))
}

/** @type {Promise<unknown>} */
let contending = Promise.resolve()

onMessage(async ({ type, id, accepted, waitMs, file }) => {
  if (type === 'written') {
    pendingWrites.get(id)?.(accepted)
    pendingWrites.delete(id)
  } else if (type === 'go') {
    contending = Promise.all(Array.from({ length: claims }, (_, i) => contend(i)))
  } else if (type === 'turn') {
    history.switchTo(file)
    send({ type: 'turned' })
  } else if (type === 'sample') {
    send({ type: 'sampled', sample: sample?.() })
  } else if (type === 'settle') {
    stopping.abort()
    await acquireAll(waitMs)
    await contending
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
  .catch((error) => {
    if (error.code !== 'LOCK_UNAVAILABLE') throw error
  })
send({ type: 'ready' })
