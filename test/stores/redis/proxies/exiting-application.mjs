// @ts-check
/**
 * Acquires a burst of locks, reports whether its client still works, and then ends in the way that `args.ending` names: with
 * `process.exit()` in the tick of the releases, or by closing only its own client.
 */
import { args, disconnect, onMessage, send } from '../../../support/processes/workers/channel.mjs'
import { createExternalClient } from '../../../support/processes/workers/external-client.mjs'

const { createLocksmith } = await import('halocksmith')
const { client, closeClient } = await createExternalClient(args)
const locksmith = createLocksmith({ ...args.locksmith, client, onWarning: () => {} })
let reconnectCount = 0
client?.on('reconnecting', () => reconnectCount++)

/** @type {string[]} */
const names = args.names
const locks = await Promise.all(names.map((name) => locksmith.acquire(name)))
await client?.get('greeting')
send({ type: 'holding', reconnectCount })
await new Promise((resolve) => onMessage(resolve))

const releases = locks.map((lock) => lock.release())
if (args.ending === 'process.exit()') process.exit()
await Promise.all(releases)
await closeClient()
disconnect()
