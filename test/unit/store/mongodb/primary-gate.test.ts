import { expect, test, vi } from 'vitest'
import type { CommandRunner } from '../../../../src/store/mongodb/client.js'
import { PrimaryGate } from '../../../../src/store/mongodb/primary-gate.js'
import { systemClock } from '../../../../src/util/time/clock.js'

test("loading the driver does not count as a server's silence, for up to ten seconds", async () => {
  using now = vi.spyOn(systemClock, 'now').mockReturnValue(0)
  const pending = new Promise<never>(() => {})
  const load = vi.fn<() => Promise<void> | undefined>(() => pending)
  const gate = new PrimaryGate({ run: () => pending, load } as unknown as CommandRunner)
  const waiting = gate.wait()

  now.mockReturnValue(9_999)
  expect(gate.isConnecting).toBe(true)
  load.mockReturnValueOnce(undefined)
  expect(gate.isConnecting).toBe(false)
  now.mockReturnValue(10_000)
  expect(gate.isConnecting).toBe(false)

  gate.cancel()
  await expect(waiting).rejects.toThrow('did not respond')
})
