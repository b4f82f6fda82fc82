// @ts-check
/**
 * Repeats the operation that SCENARIO selects thousands of times, and reports what has grown. Run with --expose-gc. The warm-up rounds
 * are not measured, because they compile code and size buffers.
 */
const inspector = require('node:inspector')
const halocksmith = require('halocksmith')

/**
 * Returns a locksmith's private `LockManager`, where leaks show up first. Only the inspector can read a private field.
 *
 * @param {object} locksmith
 * @returns {any}
 */
function getLockManager(locksmith) {
  const session = new inspector.Session()
  session.connect()
  /** A same-thread session replies synchronously. @type {(method: string, params: object) => any} */
  const post = (method, params) => {
    let reply
    session.post(method, params, (error, result) => (reply = error ?? result))
    return reply
  }
  const inspected = { locksmith, manager: undefined }
  Object.assign(globalThis, { inspected })
  const { objectId } = post('Runtime.evaluate', { expression: 'inspected.locksmith' }).result
  const { privateProperties } = post('Runtime.getProperties', { objectId, ownProperties: true })
  const { value } = privateProperties.find((/** @type {{ name: string }} */ { name }) => name === '#manager')
  post('Runtime.callFunctionOn', { objectId: value.objectId, functionDeclaration: 'function () { inspected.manager = this }' })
  session.disconnect()
  return inspected.manager
}

const { REDIS_URL: url = '', SCENARIO: scenario = '' } = process.env
const locksmith = halocksmith.createLocksmith({ url })
const holder = halocksmith.createLocksmith({ url })

const { coordinator, leaseManager, services } = getLockManager(locksmith).session

const WARM_UP_COUNT = 2_000

/** Number of concurrent operations. */
const CONCURRENCY = 100

/** @type {Record<string, { count: number, once: (i: number) => Promise<unknown> }>} */
const scenarios = {
  'locks of one name each': { count: 10_000, once: (i) => locksmith.using(`name ${i}`, () => i) },
  'locks of few names': { count: 5_000, once: async (i) => (await locksmith.acquire(`name ${i % 10}`)).release() },
  'locks whose signal is looked at': {
    count: 5_000,
    async once(i) {
      const lock = await locksmith.acquire([`name ${i}`, `other ${i}`], { metadata: { i: `${i}` } })
      lock.signal.addEventListener('abort', () => {})
      await lock.release()
    },
  },
  'locks of the callback API': {
    count: 5_000,
    once: (i) => new Promise((resolve) => legacy(`name ${i}`, (/** @type {any} */ _error, /** @type {any} */ release) => release(resolve))),
  },
  'web locks, some of them stolen': {
    count: 5_000,
    once: (i) => locksmith.locks.request(`name ${i % 50}`, { steal: i % 10 === 0 }, () => i).catch(() => {}),
  },
  'attempts at a busy lock': { count: 5_000, once: () => locksmith.tryAcquire('taken') },
  'waits that time out': { count: 4_000, once: () => locksmith.acquire('taken', { waitMs: 5 }).catch(() => {}) },
  'waits that are aborted': {
    count: 4_000,
    async once() {
      const controller = new AbortController()
      const acquiring = locksmith.acquire('taken', { signal: controller.signal }).catch(() => {})
      setImmediate(() => controller.abort())
      await acquiring
    },
  },
  'waits that share a signal': {
    count: 4_000,
    once: () => locksmith.acquire('taken', { waitMs: 5, signal: shared.signal }).catch(() => {}),
  },
}
const legacy = halocksmith({ nodes: [url], timeout: 60 })
const shared = new AbortController()
require('node:events').setMaxListeners(0, shared.signal)

// Waiting for locks alone would not keep the process alive.
const keepAlive = setInterval(() => {}, 1_000)

async function main() {
  const { count, once: operation } = scenarios[scenario] ?? { count: 0, once: async () => {} }
  const taken = await holder.acquire('taken', { ttlMs: 300_000 })
  await repeat(operation, WARM_UP_COUNT)
  const listenersBefore = countListeners()
  const before = await settledHeap()
  await repeat(operation, count)
  const after = await settledHeap()
  clearInterval(keepAlive)
  process.send?.({
    type: 'done',
    bytesEach: (after - before) / count,
    inside: {
      slots: coordinator.slotsById.size,
      queues: coordinator.queues.byName.size,
      cancellations: coordinator.canceller.size,
      abandoned: coordinator.canceller.abandoned.size,
      areCanceledIdsBounded: coordinator.canceller.namesById.size <= 1_000,
      leases: leaseManager.byId.values().length,
      renewals: leaseManager.timer.size,
      polls: coordinator.queues.scheduler.size,
      releases: services.releaser.releases.size,
    },
    newListeners: countListeners() - listenersBefore,
    active: process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout' || kind === 'Immediate'),
  })
  process.on('message', async (/** @type {any} */ { type }) => {
    if (type !== 'close') return
    await taken.release()
    await Promise.all([locksmith.close(), holder.close(), legacy.close()])
    process.disconnect()
  })
}

const countListeners = () => process.eventNames().reduce((sum, name) => sum + process.listenerCount(name), 0)

/**
 * @param {(i: number) => Promise<unknown>} operation
 * @param {number} count
 */
async function repeat(operation, count) {
  for (let i = 0; i < count; i += CONCURRENCY) await Promise.all(Array.from({ length: CONCURRENCY }, (_, j) => operation(i + j)))
}

/** Returns the heap usage after in-flight cancellations have finished and finalizers have run. */
async function settledHeap() {
  while (coordinator.canceller.size > 0) await new Promise((resolve) => setTimeout(resolve, 5))
  for (let i = 0; i < 3; i++) {
    await new Promise((resolve) => setTimeout(resolve, 10))
    globalThis.gc?.()
  }
  return process.memoryUsage().heapUsed
}

void main()
