// Ten jobs share four GPUs. A semaphore admits four at a time, and each of them tries the locks of the GPUs in turn.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'

const GPUS = [0, 1, 2, 3]
const name = randomUUID()
const locksmith = createLocksmith({ url: process.env.REDIS_URL })

function withGpu(job: (gpu: number) => Promise<number>): Promise<number> {
  return locksmith.semaphore(name, GPUS.length).using(async ({ signal }) => {
    while (true) {
      for (const gpu of GPUS) {
        const result = await locksmith.tryUsing(`${name}:${gpu}`, () => job(gpu))
        if (result.ran) return result.value
      }
      await sleep(10, undefined, { signal })
    }
  })
}

const busy = new Set<number>()
let wereAllBusy = false

async function train(gpu: number): Promise<number> {
  assert.equal(busy.has(gpu), false)
  busy.add(gpu)
  wereAllBusy ||= busy.size === GPUS.length
  await sleep(10)
  while (!wereAllBusy) await sleep(10)
  busy.delete(gpu)
  return gpu
}

const assigned = await Promise.all(Array.from({ length: 10 }, () => withGpu(train)))
assert.deepEqual(new Set(assigned), new Set(GPUS))
await locksmith.close()
console.log('ok')
