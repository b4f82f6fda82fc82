import { afterAll, beforeEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type LockWarning } from '../../../src/index.js'
import { FakeClock } from '../../../src/testing/index.js'
import { FakeStore } from '../../support/store/fake-store.js'

/** A value that is probably in the wrong unit is accepted with one warning per process. */

const emitted = vi.spyOn(process, 'emitWarning')

beforeEach(() => {
  vi.resetModules()
  emitted.mockReset().mockImplementation(() => {})
})

afterAll(() => emitted.mockRestore())

/** The v2 API has no `onWarning`. */
async function collectWarnings(options: object): Promise<string[]> {
  if ('timeout' in options || 'retryTimeout' in options) return collectProcessWarnings(options, 'default')
  const warnings: LockWarning[] = []
  await createLocksmith({ ...options, store: new FakeStore(), onWarning: (warning) => void warnings.push(warning) }).close()
  for (const { code } of warnings) expect(code).toBe('UNIT')
  return warnings.map(({ message }) => message)
}

/** Loads the modules again, to simulate a new process. */
async function collectProcessWarnings(options: object, factory: 'default' | 'createLocksmith'): Promise<string[]> {
  const [create, store] = [(await import('../../../src/index.js'))[factory], new FakeStore()]
  await create({ ...options, store }).close()
  await create({ ...options, store }).close()
  for (const [, details] of emitted.mock.calls) expect(details).toEqual({ type: 'HalocksmithWarning', code: 'HALOCKSMITH_UNIT' })
  return emitted.mock.calls.map(([message]) => String(message))
}

describe('warns about a probable unit mistake', () => {
  test.each([
    [{ ttlMs: 30 }, 'ttlMs: 30 means a lease of 30 milliseconds. If you meant 30 seconds, use ttlMs: 30000'],
    [{ ttlMs: 60 }, '60 milliseconds'],
    [{ ttlMs: 120 }, '120 milliseconds'],
    [{ waitMs: 5 }, 'waitMs: 5 means a wait of 5 milliseconds. If you meant 5 seconds, use waitMs: 5000'],
    [{ ttlMs: 30, waitMs: 10 }, 'ttlMs: 30'],
    [{ timeout: 30_000 }, 'timeout: 30000 means a lease of 8.3 hours. If you meant 30000 milliseconds, use timeout: 30'],
    [{ timeout: 5_000 }, '1.4 hours'],
    [{ timeout: '60000' }, '16.7 hours'],
    [{ timeout: 3_600_000 }, '1000.0 hours'],
    [{ retryTimeout: 1 }, 'retryTimeout: 1 means a wait of 1 milliseconds'],
  ])('%j', async (options, message) => {
    expect(await collectWarnings(options)).toEqual([expect.stringContaining(message)])
  })
})

test.each([
  { ttlMs: 100 },
  { ttlMs: 300 },
  { ttlMs: 30_000 },
  { waitMs: 0 },
  { waitMs: 50 },
  { timeout: 0.05 },
  { timeout: 120 },
  { timeout: 3_600 },
  { timeout: 36_000 },
  { timeout: 86_400 },
  { timeout: 604_800 },
  { timeout: 4_000 },
  { retryTimeout: 0 },
  { retryTimeout: 100 },
])('does not warn about the plausible value %j', async (options) => {
  expect(await collectWarnings(options)).toEqual([])
})

test('warns once per process', async () => {
  expect(await collectProcessWarnings({ ttlMs: 30 }, 'createLocksmith')).toHaveLength(1)
})

test('warns for extend(), but not for a per-call waitMs or values that the v2 API converts', async () => {
  const { default: halocksmith, createLocksmith } = await import('../../../src/index.js')
  const { MemoryStore } = await import('../../../src/memory.js')
  // Uses a fake clock: on a busy machine, such a short lease would expire before the release.
  const lock = halocksmith({ timeout: 0.05, retries: 1, retryTimeout: 20, store: new MemoryStore({ clock: new FakeClock() }) })
  await (await lock('a'))()
  expect(emitted).not.toHaveBeenCalled()
  const locksmith = createLocksmith({ store: new MemoryStore() })
  // A short waitMs is plausible for an individual call.
  const held = await locksmith.acquire('a', { waitMs: 5 })
  expect(emitted).not.toHaveBeenCalled()
  await held.extend(60)
  expect(emitted).toHaveBeenCalledOnce()
  await locksmith.close()
})
