// @ts-check
/**
 * An application written for `navigator.locks`. `{ type: 'request', id, name, options }` makes a request. The process sends
 * `{ type: 'granted', id }` when the callback runs, and `{ type: 'settled', id, value }` or `{ type: 'settled', id, error }` when the
 * request settles. `{ type: 'end', id }` ends the callback.
 */

import { createLocksmith } from 'halocksmith'
import { withModeOptions } from '../../mode.mjs'
import { args, onMessage, send, serializeError } from './channel.mjs'

const navigator = { locks: createLocksmith(/** @type {any} */ (withModeOptions(args.locksmith))).locks }

/** @type {Map<string, () => void>} */
const resolvers = new Map()

process.on('unhandledRejection', (error) => send({ type: 'unhandled', error: serializeError(error) }))

onMessage(({ type, id, name, options }) => {
  if (type === 'end') return resolvers.get(id)?.()
  navigator.locks
    .request(name, options ?? {}, (lock) => {
      send({ type: 'granted', id, mode: lock?.mode })
      return new Promise((resolve) => resolvers.set(id, () => resolve(id)))
    })
    .then(
      (value) => send({ type: 'settled', id, value }),
      (error) => send({ type: 'settled', id, error: serializeError(error) }),
    )
})
