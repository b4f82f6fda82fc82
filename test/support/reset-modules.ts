import { EventEmitter } from 'node:events'
import { createRequire } from 'node:module'
import { afterAll, vi } from 'vitest'

// Runs before each file that shares its process with others. Each gets new modules, so that state such as "warn only once" does not leak.
vi.resetModules()
// The same for the modules that scripts/native-sources.mjs has compiled.
const { cache } = createRequire(import.meta.url)
for (const path of Object.keys(cache)) if (path.includes('/native-sources-')) delete cache[path]

// The modules of earlier files have added their own 'exit' listeners, which must not count as a leak of this file.
process.setMaxListeners(EventEmitter.defaultMaxListeners + process.listenerCount('exit'))

let hasFileEnded = false

// A lock that this file leaves behind may be garbage-collected during a later one, which must not get the event about it.
vi.stubGlobal(
  'FinalizationRegistry',
  class<T> extends FinalizationRegistry<T> {
    constructor(cleanUp: (value: T) => void) {
      super((value) => hasFileEnded || cleanUp(value))
    }
  },
)

afterAll(async () => {
  hasFileEnded = true
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
  vi.unstubAllEnvs()
  // A locksmith that was left open must not publish events or warnings while a later file listens.
  const { hrtimeClock, MemoryClock, storeClock, systemClock } = await import('../../src/util/time/clock.js')
  for (const clock of [hrtimeClock, new MemoryClock(), storeClock, systemClock]) {
    for (const timer of [...(clock as typeof systemClock).pending.values()]) timer.cancel()
  }
})
