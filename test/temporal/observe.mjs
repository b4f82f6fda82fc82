/** Lets the test observe and control the Temporal worker of docs/workflow-engines.md. */

import { existsSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'

/** The payment provider. It responds when the test approves the payment, by creating a file that is named after the cart. */
async function charge({ cartId }, { idempotencyKey, signal }) {
  process.send({ cartId, idempotencyKey, event: 'charging' })
  while (!existsSync(`approved-${cartId}`)) await delay(50, undefined, { signal })
}

/** Creates steps that report each attempt, including those that Temporal no longer awaits. */
export function observeSteps(createSteps, shop) {
  const observe = (name) => (run, signal) => {
    const steps = createSteps({ ...shop, charge: (payment) => charge(run, payment) })
    process.send({ cartId: run.cartId, event: `${name} started` })
    return steps[name](run, signal).finally(() => process.send({ cartId: run.cartId, event: `${name} ended` }))
  }
  return { reserve: observe('reserve'), pay: observe('pay'), release: observe('release') }
}
