/** The checks of the grace period that PostgreSQL and MySQL share. */

import { expect, type TestContext } from 'vitest'
import { GRACE_RECORD_NAME } from '../../../src/store/engine/documents/server-identity.js'
import { expectNoPause, expectPause, Fleet, LONG_LEASE, RESTART } from '../grace.js'
import { requireRelease, V3_5_3 } from '../released.js'
import type { TcpProxy } from '../servers/tcp-proxy.js'

/** @param runOnTable appends the name of the lock table to a statement, and runs it */
export async function expectNoPauseAfterDeletion(
  fleet: Fleet,
  proxy: TcpProxy,
  runOnTable: (statement: string) => Promise<unknown>,
): Promise<void> {
  const locksmith = await fleet.connect()
  for (const statement of ['DROP TABLE', 'TRUNCATE', 'DELETE FROM']) {
    await runOnTable(statement)
    await expectNoPause(locksmith)
    // A new connection causes a check.
    proxy.resetConnections()
    for (const member of [locksmith, fleet.create(), locksmith]) await expectNoPause(member)
  }
}

/** Asserts that a lock of 3.5.3 causes no pause and is respected, and that neither version lists the grace record. */
export async function expectSharedWithRelease(context: TestContext, url: string): Promise<void> {
  const released = requireRelease(V3_5_3, '.').createLocksmith({ url })
  context.onTestFinished(() => released.close())
  await released.acquire('k', LONG_LEASE)

  const current = new Fleet(context, { url }).create()
  await expectNoPause(current)
  expect(await current.tryAcquire('k')).toBeNull()
  for (const locksmith of [released, current]) expect(await locksmith.query()).toMatchObject({ held: [{ name: 'k' }], pending: [] })
}

/** @param crash restarts the server so that it may have lost writes */
export async function expectReservedName(context: TestContext, url: string, crash: () => Promise<unknown>): Promise<void> {
  const fleet = new Fleet(context, { url, prefix: 'app:jobs:', graceMs: 600_000 })
  const [own, outer] = [await fleet.connect(), await fleet.connect({ prefix: 'app:' })]
  const refusal = { code: 'LOCK_OPTION', message: expect.stringContaining('reserved for the grace period') }
  for (const [locksmith, name] of [
    [own, GRACE_RECORD_NAME],
    [outer, `jobs:${GRACE_RECORD_NAME}`],
  ] as const) {
    await expect(locksmith.acquire(name)).rejects.toMatchObject(refusal)
    await expect(locksmith.once(name, { keepMs: 1 }, () => 'result')).rejects.toMatchObject(refusal)
    await expect(locksmith.forget(name)).rejects.toMatchObject(refusal)
    expect(await locksmith.forceRelease(name)).toBe(0)
    await locksmith.close()
  }

  // Only the record can tell a new locksmith of the loss.
  await crash()
  await expectPause(fleet.create(), RESTART)
}
