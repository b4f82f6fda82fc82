// @ts-check
/** A TCP proxy that adds network latency between a client and a server on the same machine. */
import { connect, createServer } from 'node:net'

/** How long to keep polling after the last chunk, because a sleeping process would wake up late for the next one. */
const LINGER_MS = 5

/**
 * Forwards data in order after `delayMs`, in each direction. Node.js timers fire up to a millisecond late, so the proxy busy-polls the clock
 * while data is in flight. That occupies a core, so the proxy must run in its own process.
 *
 * @param {number} port of a server on this machine
 * @param {number} delayMs
 * @returns {Promise<{ port: number, close: () => Promise<void> }>} the proxy's port
 */
export async function startDelayProxy(port, delayMs) {
  /** @type {Set<import('node:net').Socket>} */
  const sockets = new Set()
  const listener = await listen(port, createDelayQueue(delayMs), sockets)
  return {
    port: /** @type {import('node:net').AddressInfo} */ (listener.address()).port,
    async close() {
      listener.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}

/** @typedef {(to: import('node:net').Socket, chunk: Buffer) => void} Send */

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

/**
 * @param {number} port
 * @param {Send} send
 * @param {Set<import('node:net').Socket>} sockets
 * @returns {Promise<import('node:net').Server>}
 */
function listen(port, send, sockets) {
  const listener = createServer((client) => {
    const upstream = connect({ port, host: '127.0.0.1', noDelay: true })
    client.setNoDelay(true)
    forward(client, upstream, send)
    forward(upstream, client, send)
    for (const socket of [client, upstream]) sockets.add(socket)
  })
  return new Promise((resolve, reject) => {
    listener.once('error', reject)
    listener.listen(0, '127.0.0.1', () => resolve(listener))
  })
}

/**
 * @param {import('node:net').Socket} from
 * @param {import('node:net').Socket} to
 * @param {Send} send
 */
function forward(from, to, send) {
  from.on('data', (chunk) => send(to, chunk))
  from.on('error', () => {})
  from.on('close', () => to.destroy())
}
