// @ts-check
/**
 * A process whose claims contend for locks while servers fail: `contender.ts` is the other end. It writes down each call, its answer, and when
 * it was inside. Who holds a lock alone also writes to the fenced resource of the test's process, at the beginning and, without looking whether
 * the lock is still its own, at the end.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe } from 'node:diagnostics_channel'
import { setTimeout as delay } from 'node:timers/promises'
import { inMode } from '../../mode.mjs'
import { Random } from '../../util/random.mjs'
import { args, describeError, leave, onMessage, send } from './channel.mjs'
import { lockClient } from './lock-client.mjs'
import { acquireFrom, recipeFor, weightOf } from './recipes.mjs'
import { startSampling } from './sample.mjs'
import { Stay } from './stay.mjs'
import { Witness } from './witness.mjs'

// Ctrl-C is for the process that runs this one.
process.on('SIGINT', () => {})

const { createLocksmith } = await import('halocksmith')

/** The longest that a release, or an extension, may take by its own account, with the server away. */
const SERVER_MS = 5_000
/** How often a holder looks how long the lock is certainly its own. */
const LOOK_MS = 50
/** After a refusal, so that a server that is away is not asked without a break. */
const PAUSE_MS = 20
const WAIT_MS = /** @type {const} */ ([200, 3_000])
const ABORT_MS = /** @type {const} */ ([0, 50])

/** @typedef {import('../contender.js').Contended} Contended */

/** @type {import('../contender.js').ContenderArgs} */
const { source, label, seed, contended, claims, ttlMs, thinkMs, historyFile, sampled } = args
// First of all, to see what is made.
const sample = sampled ? startSampling() : undefined
const witness = new Witness(historyFile)
const { client, closeClient } = await lockClient(source)
const locksmith = createLocksmith(inMode({ ...source.options, ...(client === undefined ? {} : { client }) }))

const choices = contended.flatMap((one) => new Array(one.weight).fill(one))
const stopping = new AbortController()
const ABORTED = new Error('aborted by the contender')
/** What a call is told by an error of each code. @type {Record<string, string>} */
const ANSWERS = { LOCK_TIMEOUT: 'timed out', LOCK_UNAVAILABLE: 'unavailable', LOCK_LOST: 'lost' }
/** @type {Map<number, (accepted: boolean) => void>} */
const writing = new Map()
let lastWrite = 0

/** The call that is under way where this is asked. @type {AsyncLocalStorage<{ holder: string, names: readonly string[], open: boolean }>} */
const calling = new AsyncLocalStorage()
subscribe('halocksmith:waiting', (message) => {
  const { name } = /** @type {{ name: string }} */ (message)
  const call = calling.getStore()
  // A timer of the library may outlive the call in which it was set. Several names are waited for one after the other.
  if (call?.open && call.names.join() === name) witness.note('queued', { holder: call.holder, name })
})

/**
 * Makes a call, and writes down that it began and what it came to.
 *
 * @template T
 * @param {{ holder: string, call: import('../../histories/history.js').Call, names: readonly string[], boundMs: number }} ask
 * @param {() => Promise<{ answer: string, value?: T }>} make
 * @returns {Promise<T | undefined>}
 */
async function call(ask, make) {
  witness.note('ask', ask)
  const { holder, names } = ask
  const context = { holder, names, open: true }
  const { answer, value } = await calling.run(context, () => make().catch((error) => ({ answer: answerOf(error), value: undefined })))
  context.open = false
  witness.note('told', { holder, answer })
  return value
}

/** @param {unknown} error */
function answerOf(error) {
  if (error === ABORTED) return 'aborted'
  const { name, code, message } = describeError(error)
  return ANSWERS[code ?? ''] ?? `${name} ${code ?? 'without a code'}: ${message}`
}

/**
 * @param {string} name
 * @param {string} holder
 * @param {number} fencingToken
 * @returns {Promise<boolean>} whether it was accepted
 */
function write(name, holder, fencingToken) {
  const write = ++lastWrite
  return new Promise((resolve) => {
    writing.set(write, resolve)
    send({ type: 'write', id: write, name, holder, fencingToken })
  })
}

/** @param {number} ms ends sooner when the contention does */
async function work(ms, /** @type {Stay} */ stay) {
  const end = performance.now() + ms
  for (let leftMs = ms; leftMs > 0 && !stopping.signal.aborted; leftMs = end - performance.now()) {
    await delay(Math.min(leftMs, LOOK_MS), undefined, { signal: stopping.signal }).catch(() => {})
    if (leftMs > LOOK_MS) stay.look()
  }
}

/**
 * What a claim does, drawn at once: the same seed gives the same, whatever comes of it.
 *
 * @param {Random} random
 */
function draw(random) {
  const choice = /** @type {Contended} */ (random.pick(choices))
  const chance = random.next()
  const [attempts, aborts] = [chance < 0.2, chance > 0.85]
  const waitMs = random.within(WAIT_MS)
  const abortMs = random.within(ABORT_MS)
  return {
    choice,
    waitMs: attempts ? 0 : waitMs,
    abortMs: aborts ? abortMs : undefined,
    priority: random.next() < 0.05 ? 1 : 0,
    holdMs: random.within(choice.holdMs),
    extends: random.next() < 0.1,
    thinkMs: random.within(thinkMs),
  }
}

/** @typedef {ReturnType<typeof draw>} Plan */

/**
 * @param {string} holder
 * @param {Plan} plan
 * @returns {Promise<{ lock: any, stay: Stay } | undefined>} nothing when it was not granted
 */
async function claim(holder, { choice: { names, recipe }, waitMs, abortMs, priority }) {
  const abort = new AbortController()
  const timer = abortMs === undefined ? undefined : setTimeout(() => abort.abort(ABORTED), abortMs)
  const method = waitMs === 0 ? 'tryAcquire' : 'acquire'
  const options = { ttlMs, priority, signal: abort.signal, ...(waitMs > 0 && { waitMs }) }
  const weight = weightOf(recipe)
  const limit = limitOf(recipe)
  const ask = { holder, call: waitMs === 0 ? 'attempt' : 'acquire', names, boundMs: waitMs, priority, limit }
  try {
    return await call(/** @type {any} */ (ask), async () => {
      const from = recipeFor(locksmith, names.length === 1 ? (names[0] ?? '') : [...names], recipe)
      const lock = await acquireFrom(from, method, recipe, options)
      if (lock === null) return { answer: 'busy' }
      const stays = names.map((name) => ({ name, holder, fencingToken: lock.fencingToken, ...weight, limit }))
      return { answer: 'granted', value: { lock, stay: new Stay(lock, witness, stays) } }
    })
  } finally {
    clearTimeout(timer)
  }
}

/** Permits that there are of a name; undefined: no limit. @param {Contended['recipe']} recipe */
function limitOf(recipe) {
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
  const { lock, stay } = held
  const { names, recipe } = plan.choice
  const writes = async () => {
    // Those who are inside together have tokens in no order.
    if (weightOf(recipe).exclusive) await Promise.all(names.map((name) => write(name, holder, lock.fencingToken)))
  }
  const extend = async () => {
    await lock.extend()
    return { answer: 'extended' }
  }
  await writes()
  await Promise.all([work(plan.holdMs, stay), plan.extends && call({ holder, call: 'extend', names, boundMs: SERVER_MS }, extend)])
  await writes()
  stay.end()
  await call({ holder, call: 'release', names, boundMs: SERVER_MS }, async () => {
    const { released } = await lock.release()
    return { answer: released ? 'released' : 'lost' }
  })
  return true
}

/** @param {number} claimant */
async function contend(claimant) {
  const random = new Random(seed + claimant)
  while (!stopping.signal.aborted) {
    const plan = draw(random)
    const held = await hold(`${label}.${claimant}`, plan)
    await delay(held ? plan.thinkMs : PAUSE_MS)
  }
}

/** Takes each name once more. @param {number} waitMs */
async function takeAll(waitMs) {
  const single = contended.filter(
    ({ names }, i) => names.length === 1 && contended.findIndex((one) => one.names.join() === names.join()) === i,
  )
  const plan = { waitMs, abortMs: undefined, priority: 0, holdMs: 0, extends: false, thinkMs: 0 }
  const endMs = performance.now() + waitMs
  const take = async (/** @type {Contended} */ choice, /** @type {number} */ i) => {
    while (!(await hold(`${label}.last${i}`, { ...plan, choice }))) {
      // A replica that confirms a grant too late has it refused at once, however long one would wait.
      if (source.options.minReplicas === undefined || performance.now() > endMs) return
      await delay(PAUSE_MS)
    }
  }
  await Promise.all(single.map(take))
}

/** @type {Promise<unknown>} */
let contending = Promise.resolve()

onMessage(async ({ type, id, accepted, waitMs, file }) => {
  if (type === 'written') {
    writing.get(id)?.(accepted)
    writing.delete(id)
  } else if (type === 'go') {
    contending = Promise.all(Array.from({ length: claims }, (_, i) => contend(i)))
  } else if (type === 'turn') {
    witness.turnTo(file)
    send({ type: 'turned' })
  } else if (type === 'sample') {
    send({ type: 'sampled', sample: sample?.() })
  } else if (type === 'settle') {
    stopping.abort()
    await takeAll(waitMs)
    await contending
    let stage = 'locksmith.close()'
    // Only fires if the process does not exit, and then says why.
    setTimeout(() => console.error(`still running after ${stage}: ${process.getActiveResourcesInfo()}`), 20_000).unref()
    await locksmith.close()
    stage = 'closing the client'
    await closeClient()
    stage = 'everything was closed'
    witness.close()
    leave()
  }
})
// Connected, and with its code compiled: what comes now is contention. A server that fails just now is one of the things that happen.
await locksmith
  .using('warm-up', { ttlMs }, () => {})
  .catch((error) => {
    if (error.code !== 'LOCK_UNAVAILABLE') throw error
  })
send({ type: 'ready' })
