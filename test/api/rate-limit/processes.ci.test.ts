/** Owners and rate limits in processes that are killed, and beside 3.5.3. */

import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { getRejection } from '../../support/locksmiths.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePrograms } from '../../support/processes/programs.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'

const LIMITS = { windowMs: 3_600_000, maxCalls: 1 }
const root = fileURLToPath(new URL('../../..', import.meta.url))

describeEachStore(
  (store) => {
    const startProgram = usePrograms()
    useWorkers()

    /** Runs code in a process, which it ends with `die()`. */
    async function runUntilKilled(code: string): Promise<void> {
      const setUp = `const locksmith = require('halocksmith').createLocksmith({ url: process.env.URL })
        const die = () => process.kill(process.pid, 'SIGKILL')`
      const { exited } = startProgram(process.execPath, ['-e', `${setUp}\n${code}`], { cwd: root, env: { URL: store.url } })
      expect((await exited).code).toBeNull()
    }

    test('the lock of an owner outlives a process that is killed as soon as it has it', async () => {
      await runUntilKilled("locksmith.acquire('cart', { owner: 'run' }).then(die)")
      const locksmith = store.create()
      expect(await locksmith.tryAcquire('cart')).toBeNull()
      expect(await (await locksmith.restore({ name: 'cart', owner: 'run' })).release()).toEqual({ released: true })
    })

    test('a call that is killed in its first statement has used its quota', async () => {
      await runUntilKilled(`require('halocksmith/rate-limit').createRateLimiter(locksmith, 'api', ${JSON.stringify(LIMITS)}).using(die)`)
      expect(await createRateLimiter(store.create(), 'api', LIMITS).tryUsing(() => {})).toMatchObject({ ran: false })
    })

    test('3.5.3 excludes, lists and force-releases the lock of an owner', async () => {
      const locksmith = store.create()
      await locksmith.acquire('cart', { owner: 'run', metadata: { step: 'one' } })
      const released = await spawnLockWorker({ locksmith: { url: store.url }, module: unpackRelease(V3_5_3) })
      expect(await released.tryAcquire({ name: 'cart' })).toBeNull()
      expect((await released.query({ name: 'cart' })).held).toMatchObject([{ pid: process.pid, metadata: { step: 'one' } }])
      expect(await released.forceRelease('cart')).toBe(1)
      expect(await getRejection(locksmith.restore({ name: 'cart', owner: 'run' }))).toMatchObject({ code: 'LOCK_LOST' })
    })
  },
  ['machine', 'network'],
)
