/** The checks of the grace period that PostgreSQL and MySQL share. */

import { expect, type TestContext } from 'vitest'
import { expectNoPause, Fleet, LONG_LEASE } from '../grace.js'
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
