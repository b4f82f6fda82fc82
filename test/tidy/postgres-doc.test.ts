import { expect, test } from 'vitest'
import { LockTable } from '../../src/store/postgres/lock-table.js'
import { read } from './project-files.js'

test('docs/postgres.md contains the current CREATE TABLE statement', () => {
  expect(read('docs/postgres.md')).toContain(`\`\`\`sql\n${new LockTable('halocksmith').createSql}\n\`\`\`\n`)
})
