import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { runGuideAlternative } from '../support/guides.js'

test.for([
  ['Wrong', ['added', 'checked out']],
  ['Right', ['checked out', 'added']],
] as const)('the nested calls in the alternative "%s" finish in the documented order', async ([alternative, expected]) => {
  await using locksmith = createLocksmith({ store: new TestStore() })
  const cart = locksmith.mutex('cart', { reentrant: true })
  const steps: string[] = []
  const checkOut = () => setImmediate().then(() => steps.push('checked out'))
  const addItem = () => cart.using(() => steps.push('added'))
  await runGuideAlternative('reentrancy', 'Nested calls without a callback', alternative, { cart, checkOut, addItem })
  expect(steps).toEqual(expected)
})
