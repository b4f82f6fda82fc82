// @ts-check
/**
 * An application that uses `node:cluster`, as under pm2. The primary starts workers, which acquire `k` in turn. `{ type: 'ask' }` makes
 * the next worker request the lock, and `{ type: 'kill', pid }` kills a worker.
 */
import cluster from 'node:cluster'
import { createLocksmith } from 'halocksmith'

async function runWorker() {
  const locksmith = createLocksmith({ url: process.env.LOCKS_URL })
  // Like any cluster worker, it runs a server, for which the primary does the listening.
  const { createServer } = await import('node:http')
  createServer().listen(0, '127.0.0.1', () => process.send?.({ type: 'started', pid: process.pid }))
  process.on('message', async () => {
    await locksmith.acquire('k', { ttlMs: 600_000 })
    process.send?.({ type: 'acquired', pid: process.pid })
  })
}

async function runPrimary() {
  const { args, onMessage, send } = await import('../processes/workers/channel.mjs')
  const idle = Array.from({ length: args.workers }, () => cluster.fork({ LOCKS_URL: args.url }))
  for (const worker of idle) worker.on('message', send)
  onMessage(({ type, pid }) => {
    if (type === 'ask') idle.shift()?.send('ask')
    if (type === 'kill') process.kill(pid, 'SIGKILL')
  })
}

await (cluster.isPrimary ? runPrimary() : runWorker())
