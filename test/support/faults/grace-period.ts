import { expect } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../src/index.js'

/** Outlasts every test. */
export const LONG_GRACE_MS = 600_000

/** Uses a store, has `lose` restart it or fail it over with its data, and begins the grace period. Leaves no lock and no connection. */
export async function beginGracePeriod(store: LocksmithOptions, lose: () => Promise<unknown>, graceMs = LONG_GRACE_MS): Promise<void> {
  const options = { ...store, graceMs, onWarning() {} }
  {
    await using before = createLocksmith(options)
    await before.using('before', () => {})
  }
  await lose()

  await using after = createLocksmith(options)
  await expect(after.tryAcquire('after')).rejects.toThrow('The grace period ends')
}
