import { test } from 'node:test'
import { MemoryStore } from 'halocksmith/memory'
import { FakeClock, storeConformance } from 'halocksmith/testing'

const times = { claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 1_500 }

const cases = storeConformance({
  waiterLifeMs: times.waiterLifeMs,
  detectsDeadWaiters: true,
  cachesResults: true,
  canSteal: true,
  canDowngrade: true,
  canChangeLimit: true,
  async open() {
    const clock = new FakeClock()
    const store = new MemoryStore({ ...times, clock })
    return { store, advance: (ms) => clock.advance(ms), close: () => store.close() }
  },
})

for (const { name, skip, run } of cases) test(name, { skip }, run)
