// @ts-check
/** The worker side of `processes.ts`: the start arguments, and messages in both directions. */

/** @typedef {{ type: string, [field: string]: any }} Message */

/** @type {((message: Message) => void)[]} */
const listeners = []
/** Messages that arrived before the first listener was added. @type {Message[]} */
const buffered = []
let isDetached = false
/** @type {(args: any) => void} */
let resolveArgs = () => {}

/** Exit when the test process dies or disconnects. */
process.on('disconnect', () => isDetached || process.exit())

process.on('message', (/** @type {Message} */ message) => {
  if (message.type === 'args') resolveArgs(message.args)
  else if (listeners.length === 0) buffered.push(message)
  else for (const listener of listeners) listener(message)
})

/**
 * The arguments that the test passed to `spawnWorker`.
 *
 * @type {any}
 */
export const args = await new Promise((resolve) => (resolveArgs = resolve))

/** @param {Message} message */
export function send(message) {
  if (process.connected) process.send?.(message)
}

/**
 * Calls `listener` for every message. The first listener also receives the messages that arrived earlier.
 *
 * @param {(message: Message) => void} listener
 */
export function onMessage(listener) {
  listeners.push(listener)
  for (const message of buffered.splice(0)) listener(message)
}

/** Closes the IPC channel, so that this process exits as soon as nothing else keeps it alive. */
export function disconnect() {
  isDetached = true
  process.disconnect()
}

/**
 * Serializes an error for the test.
 *
 * @param {any} error
 * @returns {{ name: string, code: string | undefined, message: string }}
 */
export const serializeError = (error) => ({ name: `${error?.name}`, code: error?.code, message: `${error?.message ?? error}` })
