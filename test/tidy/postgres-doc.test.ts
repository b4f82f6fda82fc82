import { expect, test } from 'vitest'
import { Table } from '../../src/store/postgres/table.js'
import { read } from './tree.js'

test('docs/postgres.md contains the current CREATE TABLE statement', () => {
  expect(read('docs/postgres.md')).toContain(`\`\`\`sql\n${new Table('halocksmith').sql}\n\`\`\`\n`)
})
