import { afterAll, vi } from 'vitest'

// Runs before each file that shares its process with others. Each gets new modules, so that state such as "warn only once" does not leak.
vi.resetModules()

afterAll(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
  vi.unstubAllEnvs()
})
