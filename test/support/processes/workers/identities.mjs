// @ts-check
/**
 * Four related locksmiths: two in one process, one in a worker thread, and one in a child process that is forked after the first has
 * connected and acquired a lock. The test addresses each by its role: `one`, `two`, `thread` or `child`.
 *
 * The request is `{ type: 'do', role, id, method, params }`, and the reply `{ type: 'done', id, value }` or `{ type: 'done', id, error }`.
 */

import { fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { createLocksmith } from 'halocksmith'
import { withModeOptions } from '../../mode.mjs'

const ORPHAN_LIFETIME_MS = 10_000
const FILE = fileURLToPath(import.meta.url)

/** @typedef {(request: { id: number, method: string, params: any }) => void} Role */

/**
 * @param {object} options the locksmith options
 * @param {(reply: { type: string, [field: string]: any }) => void} reply
 * @returns {Role}
 */
function serve(options, reply) {
  const locksmith = createLocksmith(/** @type {any} */ (withModeOptions(options)))
  /** @type {Map<string, any>} */
  const held = new Map()
  /** @type {Record<string, (params: any) => unknown>} */
  const methods = {
    async acquire({ name, options: acquireOptions }) {
      const lock = await locksmith.acquire(name, acquireOptions)
      held.set(name, lock)
      return { fencingToken: lock.fencingToken, atNs: process.hrtime.bigint() }
    },
    async tryAcquire({ name }) {
      const lock = await locksmith.tryAcquire(name)
      if (lock) held.set(name, lock)
      return lock?.fencingToken ?? null
    },
    state: ({ name }) => held.get(name)?.state,
    release: ({ name }) => held.get(name)?.release(),
    close: () => locksmith.close(),
  }
  return async ({ id, method, params }) => {
    try {
      reply({ type: 'done', id, value: await methods[method]?.(params ?? {}) })
    } catch (error) {
      reply({ type: 'done', id, error: `${/** @type {any} */ (error)?.code ?? error}` })
    }
  }
}

/** Runs in the process that the test started. */
async function main() {
  const { args, onMessage, send } = await import('./channel.mjs')
  /** @type {Map<string, Role>} */
  const roles = new Map([
    ['one', serve(args.locksmith, send)],
    ['two', serve(args.locksmith, send)],
  ])
  onMessage(async ({ type, role, ...request }) => {
    if (type === 'do') return roles.get(role)?.(/** @type {any} */ (request))
    if (type !== 'multiply') return
    const thread = new Worker(FILE, { workerData: args.locksmith })
    thread.on('message', send)
    roles.set('thread', (message) => thread.postMessage(message))
    // Do not share stdout and stderr, which would otherwise stay open for as long as the child lives.
    const stdio = /** @type {const} */ (['ignore', 'ignore', 'ignore', 'ipc'])
    const child = fork(FILE, [JSON.stringify(args.locksmith)], { execArgv: [], serialization: 'advanced', stdio: [...stdio] })
    child.on('message', (message) => send(/** @type {any} */ (message)))
    roles.set('child', (message) => child.send(message))
    send({ type: 'multiplied', childPid: child.pid })
  })
  send({ type: 'ready' })
}

if (!isMainThread) {
  const role = serve(workerData, (reply) => parentPort?.postMessage(reply))
  parentPort?.on('message', role)
} else if (process.argv[2] !== undefined) {
  const role = serve(JSON.parse(process.argv[2]), (reply) => process.send?.(reply, () => {}))
  process.on('message', /** @type {any} */ (role))
  // The child must outlive its parent, which the test checks, but not the test.
  process.on('disconnect', () => setTimeout(() => process.exit(), ORPHAN_LIFETIME_MS))
} else {
  await main()
}
