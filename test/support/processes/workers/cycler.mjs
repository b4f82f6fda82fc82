// @ts-check
/**
 * Acquires and releases a lock in a loop. Sends `{ type: 'cycle', token }` for each cycle, `{ type: 'failed', code }` for each error and
 * `{ type: 'warning', code, message }` for each library warning. Runs until the test stops it.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'
import { withModeOptions } from '../../mode.mjs'
import { args, send } from './channel.mjs'

process.on('warning', (warning) => {
  const { code, message } = /** @type {Error & { code?: string }} */ (warning)
  if (code?.startsWith('HALOCKSMITH_')) send({ type: 'warning', code, message })
})

const locksmith = createLocksmith(withModeOptions(args.locksmith))
for (;;) {
  try {
    const lock = await locksmith.acquire(args.name, { waitMs: 2_000 })
    send({ type: 'cycle', token: lock.fencingToken })
    await lock.release()
  } catch (error) {
    send({ type: 'failed', code: /** @type {any} */ (error).code })
  }
  await delay(20)
}
