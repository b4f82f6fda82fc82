import { expect, test } from 'vitest'
import { getTurnName } from '../../../src/locks/turns.js'

test('a turn has the name that version 3.4.0 has stored', () => {
  const names = ['order', 'stock'].map((name) => getTurnName(name, 'run-3'))
  expect(names.sort()).toEqual(['idempotent:G9nX8QmUQbKFu23Ys7zuTV', 'idempotent:V4yaa1kEauQkLlgy0EX-8q'])
})
