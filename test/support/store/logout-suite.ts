/** A SQL server counts each connection that ends without a logout, and may log a warning. */

import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { CLI_MAIN } from '../processes/cli.js'
import { until } from '../util/until.js'

export interface LogoutTarget {
  getUrl(): string
  countConnections(): Promise<number>
  countAborted(): Promise<number>
  /** Counts the statements that wait for the table. */
  countBlocked(): Promise<number>
  /** Resolves to a function that unlocks the table. */
  lockTable(): Promise<() => Promise<unknown>>
}

async function expectLogout(target: LogoutTarget, work: () => Promise<unknown>): Promise<void> {
  const count = () => until(async () => (await target.countConnections()) === 0).then(target.countAborted)
  const before = await count()
  await work()
  expect((await count()) - before).toBe(0)
}

export function runNode(target: LogoutTarget, ...args: string[]): Promise<unknown> {
  return promisify(execFile)(process.execPath, args, { env: { ...process.env, HALOCKSMITH_URL: target.getUrl() } })
}

export function defineLogoutTests(target: LogoutTarget): void {
  const create = () => createLocksmith({ url: target.getUrl() })

  async function blockStatement() {
    const locksmith = create()
    await locksmith.using('k', () => {})
    const unlock = await target.lockTable()
    onTestFinished(async () => void (await unlock()))
    locksmith.query().catch(() => {})
    await until(target.countBlocked)
    return { locksmith, unlock }
  }

  test.each([2, 20])('%i short-lived locksmiths log out', (count) =>
    expectLogout(target, async () => {
      for (let i = 0; i < count; i++) {
        await using locksmith = create()
        if (i % 2 === 0) await locksmith.using('k', () => {})
        else await createRateLimiter(locksmith, 'api', { windowMs: 60_000, maxCalls: 500 }).using(() => {})
      }
    }),
  )

  test.each(['run k -- true', 'ls', 'doctor'])('the command "%s" logs out', (command) =>
    expectLogout(target, () => runNode(target, CLI_MAIN, ...command.split(' '))),
  )

  test('the renewal thread logs out', () =>
    expectLogout(target, async () => {
      await using locksmith = createLocksmith({ url: target.getUrl(), renewInThread: true, ttlMs: 6_000 })
      await locksmith.using('k', (lock) => {
        // Blocks the event loop until the thread has renewed the lease.
        for (let leastMs = lock.remainingMs; lock.remainingMs <= leastMs && leastMs > 0; ) {
          leastMs = Math.min(leastMs, lock.remainingMs)
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
        }
      })
    }))

  test('close() logs out after a statement in flight', () =>
    expectLogout(target, async () => {
      const { locksmith, unlock } = await blockStatement()
      // Without timers, the result does not depend on how fast the server replies.
      const after = vi.spyOn(systemClock, 'after').mockReturnValue({ cancel() {} })
      onTestFinished(() => after.mockRestore())
      await Promise.all([locksmith.close(), unlock()])
    }))

  test('close() waits 50 ms for a statement that gets no reply', async () => {
    const { locksmith } = await blockStatement()
    const after = vi.spyOn(systemClock, 'after')
    onTestFinished(() => after.mockRestore())
    await locksmith.close()
    expect(after.mock.calls.map(([delayMs]) => delayMs)).toContain(50)
  })
}
