/** The application around the Temporal worker of docs/workflow-engines.md. */

import { existsSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'

export const locksmith = createLocksmith({ url: process.env.REDIS_URL, onWarning() {} })

/** Lasts until the test approves the payment, by creating a file that is named after the run. */
export async function charge({ idempotencyKey, signal }) {
  process.send({ runId: idempotencyKey, event: 'charging' })
  while (!existsSync(idempotencyKey)) await delay(50, undefined, { signal })
}

export const save = (lock) => lock.assertHeld()

/** Reports each attempt to the test, including those that Temporal no longer awaits. */
export function observeSteps(steps) {
  for (const [name, step] of Object.entries(steps)) {
    steps[name] = (run, signal) => {
      process.send({ runId: run.runId, event: `${name} started` })
      return step(run, signal).finally(() => process.send({ runId: run.runId, event: `${name} ended` }))
    }
  }
}
