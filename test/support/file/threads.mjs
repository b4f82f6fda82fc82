// @ts-check
/**
 * Runs worker threads that each have their own locksmith. `{ type: 'tell', thread, call, name }` makes a thread call `acquire`,
 * `tryAcquire` or `release`, and the reply is `{ type: 'told', thread, call, got }`. `{ type: 'terminate', thread }` terminates a thread
 * even if it holds locks.
 */
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'

async function runWorker() {
  const { createLocksmith } = await import('halocksmith')
  const locksmith = createLocksmith({ url: workerData.url })
  /** @type {Map<string, import('halocksmith').HeldLock>} */
  const held = new Map()
  parentPort?.on('message', async ({ call, name }) => {
    if (call === 'release') {
      await held.get(name)?.release()
      return parentPort?.postMessage({ call, got: true })
    }
    const lock = call === 'tryAcquire' ? await locksmith.tryAcquire(name) : await locksmith.acquire(name)
    if (lock !== null) held.set(name, lock)
    parentPort?.postMessage({ call, got: lock !== null })
  })
  parentPort?.postMessage({ call: 'start', got: true })
}

async function runMain() {
  const { args, onMessage, send } = await import('../processes/workers/channel.mjs')
  const threads = Array.from({ length: args.threads }, (_, thread) => {
    const worker = new Worker(new URL(import.meta.url), { workerData: { url: args.url } })
    worker.on('message', (message) => send({ type: 'told', thread, ...message }))
    return worker
  })
  onMessage(async ({ type, thread, ...message }) => {
    if (type === 'tell') threads[thread]?.postMessage(message)
    if (type !== 'terminate') return
    await threads[thread]?.terminate()
    send({ type: 'terminated' })
  })
}

await (isMainThread ? runMain() : runWorker())
