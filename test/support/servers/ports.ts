/** Ports for servers and proxies that stop listening for a while and must be able to bind the same port again. */

/**
 * No other test file may bind one of these ports while a proxy refuses connections or a server is down. So they are below the range of
 * `freePort`, and each Vitest worker has its own range.
 */
const FIRST_PORT = 10_000
const PORTS_PER_WORKER = 250
const firstPort = FIRST_PORT + (Number(process.env.VITEST_POOL_ID ?? 0) % 8) * PORTS_PER_WORKER
let nextOffset = Math.floor(Math.random() * PORTS_PER_WORKER)

export async function withReservedPort<T>(use: (port: number) => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await use(firstPort + (nextOffset++ % PORTS_PER_WORKER))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE' || attempt === PORTS_PER_WORKER) throw error
    }
  }
}
