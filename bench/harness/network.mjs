// @ts-check
/** A network in which everything takes a while: between a client and servers on the same machine, where it would take next to nothing. */
import { connect, createServer } from 'node:net'

/** So long after the last chunk it goes on looking at the clock: a process that sleeps is late when the next one arrives. */
const LINGER_MS = 5

/**
 * What arrives is passed on after `delayMs`, each way, and in the order in which it came. A timer of Node is late by up to a millisecond, so
 * while something is under way this process looks at the clock again and again. It keeps a core busy with that, and must be a process of its
 * own.
 *
 * @param {number} port of a server on this machine
 * @param {number} delayMs
 * @returns {Promise<{ port: number, close: () => Promise<void> }>} the port that leads to the server with a delay
 */
export async function openNetwork(port, delayMs) {
  /** @type {Set<import('node:net').Socket>} */
  const sockets = new Set()
  const listener = await listen(port, makeLine(delayMs), sockets)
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
function makeLine(delayMs) {
  // All take equally long, so that they leave in the order in which they came.
  /** @type {{ dueMs: number, to: import('node:net').Socket, chunk: Buffer }[]} */
  const underWay = []
  let looking = false
  let restMs = 0
  const look = () => {
    const nowMs = performance.now()
    while (underWay[0] !== undefined && underWay[0].dueMs <= nowMs) {
      const { to, chunk } = /** @type {typeof underWay[0]} */ (underWay.shift())
      to.write(chunk)
    }
    looking = underWay.length > 0 || nowMs < restMs
    // Lets sockets have their turn, and does not sleep.
    if (looking) setImmediate(look)
  }
  return (to, chunk) => {
    const dueMs = performance.now() + delayMs
    underWay.push({ dueMs, to, chunk })
    restMs = dueMs + LINGER_MS
    if (!looking) look()
  }
}

/**
 * @param {number} port
 * @param {Send} send
 * @param {Set<import('node:net').Socket>} sockets
 * @returns {Promise<import('node:net').Server>}
 */
function listen(port, send, sockets) {
  const listener = createServer((near) => {
    const far = connect({ port, host: '127.0.0.1', noDelay: true })
    near.setNoDelay(true)
    carry(near, far, send)
    carry(far, near, send)
    for (const socket of [near, far]) sockets.add(socket)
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
function carry(from, to, send) {
  from.on('data', (chunk) => send(to, chunk))
  from.on('error', () => {})
  from.on('close', () => to.destroy())
}
