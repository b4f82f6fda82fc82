// @ts-check
/** A TCP proxy that counts the sequential round trips of a client, over all its connections. */
import { startProxy } from './proxy.mjs'

/**
 * A request belongs to the round trip after the latest one that has been answered, so pipelined and concurrent requests count once.
 *
 * @param {number} port of a server on this machine
 * @param {number} delayMs added to each request. It must exceed the server's response time, so that concurrent connections stay in step
 */
export async function startRoundTripProxy(port, delayMs) {
  let roundTrips = 0
  let connections = 0
  const proxy = await startProxy(port, (client, upstream) => {
    connections++
    let forwardedRoundTrip = 0
    client.on('data', (chunk) => {
      const roundTrip = roundTrips + 1
      setTimeout(() => {
        forwardedRoundTrip = roundTrip
        upstream.write(chunk)
      }, delayMs).unref()
    })
    upstream.on('data', (chunk) => {
      roundTrips = Math.max(roundTrips, forwardedRoundTrip)
      client.write(chunk)
    })
  })
  return { ...proxy, getCounts: () => ({ roundTrips, connections }) }
}
