import { expect, test } from 'vitest'
import { findDefect, findMisfit, parseDefinition } from '../../../../src/store/mysql/table-definition.js'

const COLUMNS = 'name varbinary binary 3072,version bigint binary 19'

function check(values: unknown[]): string | undefined {
  const definition = parseDefinition(values)
  return definition && (findDefect(definition, false) ?? findMisfit(definition, { key: 'k', value: '{}' }))
}

test.each([
  ['the engine', [null, null, 1, COLUMNS]],
  ['the keys', ['InnoDB', 'YES', null, COLUMNS]],
  ['the lengths', ['InnoDB', 'YES', 1, 'name varbinary binary,version bigint binary']],
  ['the types', ['InnoDB', 'YES', 1, 'name,version']],
])('accepts a table if the server does not describe %s', (_, values) => {
  expect(check(values)).toBeUndefined()
})

test('reports a defect in an incomplete description', () => {
  expect(check([null, null, 0, COLUMNS])).toMatch(/no unique key/)
  expect(check([null, null, null, 'name,version datetime binary'])).toMatch(/version of type datetime/)
})
