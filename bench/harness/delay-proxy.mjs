// @ts-check
/** A TCP proxy that adds network latency between a client and a server on the same machine. */
import { startProxy } from './proxy.mjs'

/** How long to keep polling after the last chunk, because a sleeping process would wake up late for the next one. */
const LINGER_MS = 5
/** From this delay on, timers are precise enough, and leave the core to the measured processes. */
const MIN_TIMER_DELAY_MS = 10

/**
 * Forwards data in order after `delayMs`, in each direction. Node.js timers fire up to a millisecond late, so for a short delay the proxy
 * busy-polls the clock while data is in flight. That occupies a core, so the proxy must run in its own process.
 *
 * @param {number} port of a server on this machine
 * @param {number} delayMs
 * @returns {Promise<{ port: number, close: () => Promise<void> }>} the proxy's port
 */
export function startDelayProxy(port, delayMs) {
  const send = delayMs < MIN_TIMER_DELAY_MS ? createDelayQueue(delayMs) : createTimedSend(delayMs)
  return startProxy(port, (client, upstream) => {
    client.on('data', (chunk) => send(upstream, chunk))
    upstream.on('data', (chunk) => send(client, chunk))
  })
}

/** @typedef {(to: import('node:net').Socket, chunk: Buffer) => void} Send */

/**
 * Timers with the same delay fire in the order of their creation, so the data stays in order.
 *
 * @param {number} delayMs
 * @returns {Send}
 */
function createTimedSend(delayMs) {
  return (to, chunk) => void setTimeout(() => to.write(chunk), delayMs)
}

/**
 * @param {number} delayMs
 * @returns {Send}
 */
function createDelayQueue(delayMs) {
  // The delay is constant, so a FIFO queue is sorted by due time.
  /** @type {{ dueMs: number, to: import('node:net').Socket, chunk: Buffer }[]} */
  const inFlight = []
  let isPolling = false
  let pollUntilMs = 0
  const poll = () => {
    const nowMs = performance.now()
    while (inFlight[0] !== undefined && inFlight[0].dueMs <= nowMs) {
      const { to, chunk } = /** @type {typeof inFlight[0]} */ (inFlight.shift())
      to.write(chunk)
    }
    isPolling = inFlight.length > 0 || nowMs < pollUntilMs
    // setImmediate lets socket I/O run without sleeping.
    if (isPolling) setImmediate(poll)
  }
  return (to, chunk) => {
    const dueMs = performance.now() + delayMs
    inFlight.push({ dueMs, to, chunk })
    pollUntilMs = dueMs + LINGER_MS
    if (!isPolling) poll()
  }
}
