import { fileURLToPath } from 'node:url'
import { test } from 'vitest'
import { useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { waitForWaiters } from '../../../support/locksmiths.js'
import { type LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** A waiter acquires the lock without polling, however the processes ahead of it are killed. */

const makeLocksmith = useFileLocksmiths()
useWorkers()

const execArgv = ['--require', fileURLToPath(new URL('../../../support/file/killed-at-send.cjs', import.meta.url))]
const REQUEST = { name: 'k', handle: 'mine', options: { ttlMs: 600_000 } }

/** Queues two workers and then a local claim behind a holder, which releases the lock to the first worker. No waiter polls. */
async function createQueue() {
  const dir = createTempDir()
  const spawn = () => spawnLockWorker({ locksmith: { url: `file:${dir}` } }, { execArgv })
  const [holder, ...workers] = await Promise.all([spawn(), spawn(), spawn()])
  await stopPolling(...workers)
  const locksmith = makeLocksmith(dir)
  await holder.acquire(REQUEST)
  const turns: Promise<unknown>[] = []
  for (const worker of workers) {
    turns.push(worker.acquire(REQUEST).catch(() => {}))
    await waitForWaiters(locksmith, 'k', turns.length)
  }
  const last = locksmith.acquire('k')
  await waitForWaiters(locksmith, 'k', 3)
  await holder.release('mine')
  await settles(turns[0] as Promise<unknown>)
  // The former holder is connected to the workers, and would detect their exit on behalf of the last waiter.
  await holder.process.pause()
  return { workers, turns, last }
}

async function killAfterRelease(worker: LockWorker): Promise<void> {
  worker.process.signal('SIGUSR2')
  await worker.process.next('armed')
  worker.release('mine').catch(() => {})
  await worker.process.exited
}

test('two holders in a row are killed between their release and its notifications', async () => {
  const { workers, turns, last } = await createQueue()
  for (const [index, worker] of workers.entries()) {
    await settles(turns[index] as Promise<unknown>)
    await killAfterRelease(worker)
  }
  await settles(last)
})

test('the holder and the next waiter are killed together', async () => {
  const { workers, last } = await createQueue()
  // The stopped waiter cannot react to the exit of the holder.
  await workers[1].process.pause()
  for (const worker of workers) await worker.process.kill()
  await settles(last)
})
