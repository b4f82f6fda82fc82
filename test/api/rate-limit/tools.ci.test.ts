/** Rate limiters in the command line and the dashboard. */

import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import type { Locksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { send, useHttpServer } from '../../support/dashboard/http.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { usePrograms } from '../../support/processes/programs.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'

const LIMITS = { windowMs: 3_600_000, maxCalls: 5 }
const root = fileURLToPath(new URL('../../..', import.meta.url))

/** Uses up the quota of the limiter `api`, and leaves one call waiting. */
async function exhaust(locksmith: Locksmith): Promise<{ waiting: Promise<string> }> {
  const { using } = createRateLimiter(locksmith, 'api', LIMITS)
  await Promise.all(Array.from({ length: LIMITS.maxCalls }, () => using(() => {})))
  const waiting = using({ waitMs: Number.POSITIVE_INFINITY }, () => 'started')
  await waitForWaiters(locksmith, 'api:calls')
  return { waiting }
}

describeEachStore(
  (store) => {
    const cli = useCli(store)
    const serve = useHttpServer()
    const startProgram = usePrograms()
    const getOutput = async (...args: string[]) => (await cli.call(...args)).out

    test('the command line shows a limiter as one line beside a lock of the same name, and resets only the limiter', async () => {
      const locksmith = store.create({ name: 'web' })
      await locksmith.acquire('api', { owner: 'run' })
      const { waiting } = await exhaust(locksmith)
      const [list, details, json] = await Promise.all([getOutput('ls'), getOutput('show', 'api'), getOutput('ls', '--json')])
      expect(list).toMatch(/^NAME.*\napi +owner run .*\napi +5 of 5 calls, 1 waiting, next in \d.*\n$/)
      expect(details).toMatch(
        /^api: held by owner run\nSTATE.*\nholds .*\n\napi: 5 of 5 calls, 1 waiting, next in .*\nPROCESS +CALLS +WAITING\nweb .* 5 +1\n$/,
      )
      expect(JSON.parse(json)).toMatchObject({
        held: expect.arrayContaining([expect.objectContaining({ name: 'api:calls', rateLimiter: 'api' })]),
        pending: [{ name: 'api:calls' }],
        rateLimiters: [{ name: 'api', calls: 5, maxCalls: 5, waiting: 1, pausedMs: 0 }],
      })
      expect(await getOutput('reset', '--yes', 'api')).toMatch(/^reset rate limiter "api" \(before: 5 of 5 calls/)
      expect(await waiting).toBe('started')
      expect(await getOutput('release', '--yes', '--holder', 'run', 'api')).toBe('released api from owner run\n')
    })

    test('the slots and the queue of 3.5.3 belong to its limiter', async () => {
      await using released = requireRelease(V3_5_3, '.').createLocksmith({ url: store.url })
      const limits = { ...LIMITS, maxCalls: 1, maxWeight: 50, concurrency: 3 }
      const { using } = requireRelease(V3_5_3, 'rate-limit').createRateLimiter(released, 'api', limits)
      await Promise.all([using(() => {}), released.acquire('mail:queue')])
      for (let i = 0; i < 2; i++) using({ waitMs: Number.POSITIVE_INFINITY }, () => {}).catch(() => undefined)
      await Promise.all([waitForWaiters(released, 'api:calls'), waitForWaiters(released, 'api:queue')])
      expect(await getOutput('ls')).toMatch(
        /^NAME.*\napi +1 of 1 call, 2 of 50 weight, 2 of 3 slots, 2 waiting, next in .*\nmail:queue .*\n$/,
      )
    })

    test('the dashboard lists a limiter as one row, and resets it', async () => {
      const locksmith = store.create()
      const { waiting } = await exhaust(locksmith)
      const url = await serve(createDashboard(locksmith, { allowRelease: true }))
      const get = async (query: string) => (await send(`${url}/locks.json?${query}`)).body
      expect(await get('')).toMatchObject({
        rows: [{ name: 'api', holders: 0, usage: '5 of 5 calls', waiting: 1, rateLimiter: { calls: 5 } }],
        history: expect.arrayContaining([[expect.any(Number), 0, 1]]),
      })
      expect(await get('name=api')).toMatchObject({
        held: [],
        rateLimiter: { locks: ['api:calls'], processes: [{ calls: 5, waiting: 1 }] },
      })
      expect(await get('name=api:calls')).toMatchObject({ partOf: 'api', isQuota: true })
      const reset = (base: string, headers: Record<string, string>) => send(`${base}/release.json?rateLimiter=api`, headers, 'POST')
      const fromPage = { 'x-halocksmith': 'release' }
      expect((await reset(await serve(createDashboard(locksmith)), fromPage)).status).toBe(403)
      expect((await reset(url, {})).status).toBe(403)
      expect((await reset(url, fromPage)).status).toBe(200)
      expect(await waiting).toBe('started')
    })

    test('doctor does not report the used quota or the pause of a process that has exited', async () => {
      const code = `const locksmith = require('halocksmith').createLocksmith({ url: process.env.URL })
        const limiter = require('halocksmith/rate-limit').createRateLimiter(locksmith, 'api', ${JSON.stringify(LIMITS)})
        limiter.using(() => locksmith.acquire('import', { ttlMs: 600_000 }))
          .then(() => limiter.pause(600_000))
          .then(() => process.kill(process.pid, 'SIGKILL'))`
      await startProgram(process.execPath, ['-e', code], { cwd: root, env: { URL: store.url } }).exited
      const [report, list] = await Promise.all([getOutput('doctor', '--json'), getOutput('ls', 'api')])
      expect(list).toMatch(/1 of 5 calls, paused for /)
      // SQLite has already freed the ordinary lock.
      expect(report).toMatch(store.scope === 'machine' ? '1 process was killed' : /halocksmith release --url .* --holder \d+ import/)
      expect(report).not.toContain('api:')
    })
  },
  ['machine', 'network'],
)
