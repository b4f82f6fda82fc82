import { expect, test } from 'vitest'
import { TableSetup } from '../../src/store/postgres/table/table-setup.js'
import { processWarnings } from '../../src/warnings.js'
import { read } from './project-files.js'

test('docs/postgres.md contains the current CREATE TABLE statement', () => {
  expect(read('docs/postgres.md')).toContain(
    `\`\`\`sql\n${new TableSetup(undefined, '', processWarnings).current.createAndGrantSql.replaceAll('role_that_locks', 'app')}\n\`\`\`\n`,
  )
})
