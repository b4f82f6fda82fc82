// @ts-check
/** A process whose critical section blocks the event loop: nothing else runs between the acquire and the end of the section. */

import { statSync } from 'node:fs'
import { createLocksmith } from 'halocksmith'
import { BareRedis } from '../../../../scripts/servers/bare-redis.mjs'
import { withModeOptions } from '../../mode.mjs'
import { block } from './block.mjs'
import { args, onMessage, send, serializeError } from './channel.mjs'
import { fencedWrite } from './history-writer.mjs'

/**
 * @typedef {object} BusyArgs
 * @property {object} locksmith
 * @property {number} port
 * @property {string} name
 * @property {object} options
 * @property {number} busyMs
 * @property {string} [untilFile] keeps blocking until this file is no longer empty
 * @property {string} resource
 */

const { locksmith: locksmithOptions, port, name, options, busyMs, untilFile, resource } = /** @type {BusyArgs} */ (args)
const locksmith = createLocksmith(/** @type {any} */ (withModeOptions(locksmithOptions)))
const resourceServer = await BareRedis.connect({ port })

/** @param {any} lock */
function snapshot(lock) {
  let error
  try {
    lock.assertHeld()
  } catch (reason) {
    error = serializeError(reason)
  }
  return { state: lock.state, aborted: lock.signal.aborted, held: error === undefined, error, atNs: process.hrtime.bigint() }
}

onMessage(async ({ type }) => {
  if (type !== 'enter') return
  const lock = await locksmith.acquire(name, options)
  send({ type: 'entered', fencingToken: lock.fencingToken, atNs: process.hrtime.bigint() })
  block(busyMs, () => untilFile === undefined || statSync(untilFile).size > 0)
  // The event loop has not run since the acquire. Check the lock as a careful holder would, then write as a careless one would.
  const state = snapshot(lock)
  const accepted = await fencedWrite(resourceServer, resource, lock.fencingToken, 'late')
  send({ type: 'acted', looked: state, accepted })
  onMessage(async (message) => {
    if (message.type === 'look') send({ type: 'looked', looked: snapshot(lock) })
    if (message.type === 'release') send({ type: 'released', outcome: await lock.release() })
  })
})
send({ type: 'ready' })
