import { describe, test, vi } from 'vitest'
import { openMemoryBackend } from './memory-records.js'
import { virtualSuite } from './virtual-suite.js'

// The first is the limit for the timings in docs/custom-stores.md. The second needs the longer ones that the page prescribes.
describe.each([50, 200])('with a round trip of %i ms', (roundTripMs) => {
  for (const { name, run } of virtualSuite(openMemoryBackend, roundTripMs)) test(name, run)
})

// That store overestimates the server's time, so its first leases are longer than requested.
describe.each([1, 2])('if store %i takes 80 ms to connect', (slowStore) => {
  const storeCounts = new Map<object, number>()
  const open: typeof openMemoryBackend = (database) => {
    const backend = openMemoryBackend(database)
    storeCounts.set(database, (storeCounts.get(database) ?? 0) + 1)
    const read = vi.fn(backend.read)
    if (storeCounts.get(database) === slowStore)
      read.mockImplementationOnce((...args) => new Promise((resolve) => setTimeout(resolve, 80)).then(() => backend.read(...args)))
    return { ...backend, read }
  }
  for (const { name, run } of virtualSuite(open)) test(name, run)
})
