import type { RedisClient } from '../../../src/store/redis/clients/client.js'
import { toSharedClient } from '../../../src/store/redis/clients/detect.js'

/** An application's own adapter, with only the required members. It sends everything over the connection of `raw`, so waiters poll. */
export function createCustomAdapter(raw: unknown): RedisClient {
  const shared = toSharedClient(raw)
  return {
    library: shared.library,
    wake: 'none',
    warnings: [],
    get isUp() {
      return shared.isUp
    },
    connect: () => shared.connect(),
    reconnect: () => {},
    command: (...args) => shared.command(...args),
    subscribe: () => Promise.reject(new Error('the adapter cannot subscribe')),
    watch: (listener) => shared.watch(listener),
    keepProcessAlive: () => {},
    close: () => shared.close(),
  }
}
