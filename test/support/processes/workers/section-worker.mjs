// @ts-check
/**
 * The worker side of `section-worker.ts`: calls `once()`, `tryOnce()` and `lead()` on request. A callback reports when it starts and when
 * its signal aborts, and returns on request or after `workMs`.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { withModeOptions } from '../../mode.mjs'
import { args, disconnect, onMessage, send, serializeError } from './channel.mjs'

const { createLocksmith } = await import('halocksmith')
const locksmith = createLocksmith(withModeOptions(args.locksmith))
const now = () => process.hrtime.bigint()

/** Functions that end the running callbacks. @type {Set<(failure?: string) => void>} */
const running = new Set()
/** @type {Map<number, AbortController>} */
const controllers = new Map()

/**
 * @param {number} id the request's id
 * @param {number} [workMs]
 */
const createCallback = (id, workMs) => async (/** @type {any} */ lock) => {
  const { fencingToken, signal } = lock
  signal.addEventListener('abort', () => send({ type: 'told', id, fencingToken, atNs: now() }), { once: true })
  /** @type {Promise<string | undefined>} */
  const endRequested = new Promise((resolve) => running.add(resolve))
  send({ type: 'began', id, fencingToken, atNs: now() })
  const failure = await (workMs === undefined ? endRequested : delay(workMs))
  if (failure !== undefined) throw new Error(failure)
  return { by: process.pid, endedNs: `${now()}` }
}

/** @param {any} request */
async function handleRequest({ id, method, name, options, callers, workMs }) {
  const controller = new AbortController()
  controllers.set(id, controller)
  /** Number of calls for each serialized result. @type {Map<string, number>} */
  const results = new Map()
  const count = (/** @type {object} */ result) => {
    const json = JSON.stringify(result)
    results.set(json, (results.get(json) ?? 0) + 1)
  }
  const call = () => /** @type {any} */ (locksmith)[method](name, { ...options, signal: controller.signal }, createCallback(id, workMs))
  const calls = Array.from({ length: callers }, () =>
    call().then(
      (/** @type {any} */ value) => count({ value }),
      (/** @type {unknown} */ error) => count({ error: serializeError(error) }),
    ),
  )
  await Promise.all(calls)
  const atNs = now()
  controllers.delete(id)
  send({ type: 'answered', id, atNs, answers: [...results].map(([json, times]) => ({ ...JSON.parse(json), times })) })
}

onMessage(async (message) => {
  if (message.type === 'ask') return handleRequest(message)
  if (message.type === 'end') {
    for (const end of running) end(message.failure)
    running.clear()
  } else if (message.type === 'abort') {
    controllers.get(message.id)?.abort(new Error('aborted by the test'))
  } else if (message.type === 'close') {
    await locksmith.close(message.options)
    send({ type: 'closed', atNs: now() })
    disconnect()
  }
})
// Connect before reporting readiness. When many processes start at once, the first query may time out, so retry.
const isConnected = () =>
  locksmith.query({ name: 'anything' }).then(
    () => true,
    () => false,
  )
while (!(await isConnected())) await delay(10)
send({ type: 'ready' })
