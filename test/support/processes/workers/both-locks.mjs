// @ts-check
/** Acquires one lock and reports it. On the next message, acquires a second lock inside the first and reports the result. */
import { args, disconnect, onMessage, send } from './channel.mjs'

const { createLocksmith } = await import('halocksmith')
const { place: options, outer, inner } = args
const locksmith = createLocksmith(options)
/** @type {Promise<void>} */
const proceed = new Promise((resolve) => onMessage(() => resolve()))

try {
  const value = await locksmith.using(outer, async () => {
    send({ type: 'holds' })
    await proceed
    return locksmith.using(inner, () => 'has both')
  })
  send({ type: 'outcome', value })
} catch (/** @type {any} */ error) {
  const cycle = error.cycle?.map((/** @type {any} */ { name, pid }) => ({ name, pid }))
  send({ type: 'outcome', value: error.code, message: error.message, cycle })
}
await locksmith.close()
disconnect()
