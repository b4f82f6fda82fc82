import { expect, test, vi } from 'vitest'
import { FakeClock } from '../../../../src/testing/fake-clock.js'

// test/api/locksmith/promise-hooks.ci.test.ts checks the effect on real promise hooks.

const time = vi.hoisted(() => ({ clock: undefined as FakeClock | undefined }))
vi.mock('../../../../src/util/time/native-timers.js', async (original) => ({
  ...(await original<typeof import('../../../../src/util/time/native-timers.js')>()),
  monotonicMs: () => time.clock?.now() ?? 0,
  setTimeout: (fire: () => void, delayMs: number) => ({ unref: () => time.clock?.after(delayMs, fire) }),
}))

/** Loads a new module, whose storage behaves the same in every version of Node.js. Only one with promise hooks has `enabled`. */
async function load({ hasPromiseHooks }: { hasPromiseHooks: boolean }) {
  const clock = new FakeClock()
  time.clock = clock
  vi.resetModules()
  const { contextStorage, releaseContextStorage, retainContextStorage } = await import(
    '../../../../src/locksmith/section/context-storage.js'
  )
  const setEnabled = (enabled: boolean) => hasPromiseHooks && Reflect.set(contextStorage, 'enabled', enabled)
  Reflect.deleteProperty(contextStorage, 'enabled')
  const disable = vi.spyOn(contextStorage, 'disable').mockImplementation(() => void setEnabled(false))
  const runSection = () => {
    retainContextStorage()
    setEnabled(true)
    releaseContextStorage()
  }
  return { clock, disable, runSection }
}

test('disables the storage directly after a section, unless it did so within the last second', async () => {
  const { clock, disable, runSection } = await load({ hasPromiseHooks: true })
  runSection()
  expect(disable).toHaveBeenCalledTimes(1)

  await clock.advance(1_000)
  runSection()
  expect(disable).toHaveBeenCalledTimes(2)

  await clock.advance(999)
  runSection()
  runSection()
  expect(disable).toHaveBeenCalledTimes(2)
  await clock.advance(1_000)
  expect(disable).toHaveBeenCalledTimes(3)
})

test('never disables a storage that has no promise hooks', async () => {
  const { clock, disable, runSection } = await load({ hasPromiseHooks: false })
  runSection()
  await clock.advance(1_000)
  expect(disable).not.toHaveBeenCalled()
})
