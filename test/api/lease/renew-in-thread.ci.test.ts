import { execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { createTempDir } from '../../support/file/temp-dir.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** `renewInThread` in a process whose event loop is blocked for longer than the lease. */

useWorkers('file')

const spawn = (url: string, options = {}): Promise<LockWorker> => spawnLockWorker({ locksmith: { url, ttlMs: 3_000, ...options } })

describeEachStore(
  (store) => {
    const { redis } = store

    const connections = async () => (await store.countConnections?.()) ?? 0
    test('keeps the lock while the event loop is blocked', async () => {
      const worker = await spawn(store.url, { renewInThread: true })
      // A fixed lease connects only the main thread, so the count cannot include the other one yet.
      await worker.acquire({ name: 'fixed', options: { ttlMs: 600_000, autoExtend: false } })
      const initialConnections = await connections()
      await worker.acquire({ name: 'first' })
      await until(async () => (await connections()) > initialConnections, { description: 'the thread is connected', timeoutMs: 30_000 })
      expect(await worker.acquireAndBlock({ name: 'k', handle: 'k' }, 4_000)).toMatchObject({ state: 'held', aborted: false, held: true })
      expect(await worker.release('k')).toMatchObject({ released: true })
      await worker.process.kill()
    })

    if (redis)
      test('renews on the main thread until a worker that starts late takes over', async ({ onTestFinished }) => {
        const child = fork('test/support/processes/workers/late-renewal-worker.mjs', [redis.url], { execArgv: [] })
        onTestFinished(() => void child.kill('SIGKILL'))
        expect((await once(child, 'message'))[0]).toBe('held')
        const initialConnections = await connections()
        child.send('start the worker')
        await until(async () => (await connections()) > initialConnections, { description: 'the thread is connected', timeoutMs: 30_000 })
        child.send('block')
        expect((await once(child, 'message'))[0]).toBe('held')
      })

    if (redis)
      test('reports the loss if the worker finds another grant under the same id', async () => {
        const worker = await spawn(redis.url, { renewInThread: true })
        const file = resolve(createTempDir(), 'blocked')
        const blocking = worker.acquireAndBlock({ name: 'late' }, 4_000, { file })
        await until(() => existsSync(file))
        // As if the lock had been deleted, and a late copy of its request had been granted with a new token.
        await redis.command('HINCRBY', '__halocksmith:{late}', 'token', '5000')
        expect(await blocking).toMatchObject({ state: 'lost', aborted: true })
        await worker.process.kill()
      })

    if (redis)
      test('loses the lock without the option, and the error gives the cause and the fix', async () => {
        const worker = await spawn(redis.url)
        const { state, error } = await worker.acquireAndBlock({ name: 'lost', options: { ttlMs: 500 } }, 1_500, { computes: true })
        expect(state).toBe('lost')
        expect(error?.message).toMatch(/its lease of 500 ms expired while the event loop was blocked for \d\.\d s\. .*renewInThread: true/)
      })

    if (redis)
      test('finds the worker script when the package cannot be resolved by name', async () => {
        // Passed in the environment: as an argument, the package's path would be mistaken for the program's.
        const env = { ...process.env, PACKAGE: resolve('dist/main.cjs'), REDIS_URL: redis.url }
        const code = `
    const locksmith = require(process.env.PACKAGE).createLocksmith({ url: process.env.REDIS_URL, renewInThread: true })
    process.on('worker', () => console.log('a thread'))
    locksmith.using('k', () => new Promise((resolve) => setTimeout(resolve, 50))).then(() => locksmith.close())`
        const { stdout, stderr } = await promisify(execFile)(process.execPath, ['-e', code], { cwd: createTempDir(), env, timeout: 30_000 })
        expect({ stdout, stderr }).toEqual({ stdout: 'a thread\n', stderr: '' })
      })
  },
  ['network'],
)
