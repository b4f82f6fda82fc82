/** Owners and rate limits in processes that are killed, and beside the released versions. */

import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { getRejection } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePrograms } from '../../support/processes/programs.js'
import { ON_ALL_STORES, RELEASES, SINCE_3_1, unpackRelease } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'

const LIMITS = { windowMs: 3_600_000, maxCalls: 1 }
const root = fileURLToPath(new URL('../../..', import.meta.url))

describeEachStore(
  (store) => {
    const startProgram = usePrograms()
    const cli = useCli(store)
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

    const releases = store.name === 'redis' ? RELEASES : ['sqlite', 'postgres'].includes(store.name) ? ON_ALL_STORES : SINCE_3_1
    test.each(releases)('$commit excludes, lists and force-releases the lock of an owner', async (release) => {
      const locksmith = store.create()
      await locksmith.acquire('cart', { owner: 'run', metadata: { step: 'one' } })
      // The oldest version with PostgreSQL has another default table.
      const postgres = store.name === 'postgres' ? { postgres: { table: 'halocksmith.halocksmith' } } : {}
      const released = await spawnLockWorker({ locksmith: { url: store.url, ...postgres }, module: unpackRelease(release) })
      expect(await released.tryAcquire({ name: 'cart' })).toBeNull()
      expect((await released.query({ name: 'cart' })).held).toMatchObject([{ pid: process.pid, metadata: { step: 'one' } }])
      expect(await released.forceRelease('cart')).toBe(1)
      expect(await getRejection(locksmith.restore({ name: 'cart', owner: 'run' }))).toMatchObject({ code: 'LOCK_LOST' })
    })

    test('the command line shows owners, and abbreviates the calls of a rate limiter', async () => {
      const locksmith = store.create()
      const { using } = createRateLimiter(locksmith, 'api', { ...LIMITS, maxCalls: 50 })
      await Promise.all([locksmith.acquire('cart', { owner: 'run' }), ...Array.from({ length: 50 }, () => using(() => {}))])
      const [list, details] = await Promise.all([cli.call('ls'), cli.call('show', 'api:calls')])
      expect(list.out).toMatch(/^api:calls .* for rate-limit and 49 more, 50 of 50 permits .*\ncart .* for run /m)
      expect(details.out).toMatch(/TOKEN.*\n(holds .*\n){10}… and 40 more holders: 50 of 50 permits in use\n$/)
      expect(await cli.call('release', '--yes', '--holder', 'run', 'cart')).toMatchObject({ code: 0 })
    })
  },
  ['machine', 'network'],
)
