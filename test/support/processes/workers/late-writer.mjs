// @ts-check
/** Acquires a lock, and makes a fenced write only when the test requests it. */

import { createClient } from '@redis/client'
import { createLocksmith } from 'halocksmith'
import { fence } from 'halocksmith/fence'
import { args, onMessage, send, serializeError } from './channel.mjs'

const { url, name, key } = args
const client = await createClient({ url })
  .on('error', () => {})
  .connect()
const lock = await createLocksmith({ url }).acquire(name, { ttlMs: 500 })

onMessage(({ type }) => {
  if (type !== 'write') return
  fence(lock, client)
    .set(key, 'late')
    .then(
      (applied) => send({ type: 'wrote', applied, state: lock.state }),
      (error) => send({ type: 'wrote', error: serializeError(error) }),
    )
})
send({ type: 'holds', fencingToken: lock.fencingToken })
