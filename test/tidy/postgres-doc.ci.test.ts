import { expect, test } from 'vitest'
import { TableSetup } from '../../src/store/postgres/table/table-setup.js'
import { processWarnings } from '../../src/warnings.js'
import { getGuideBlock } from '../support/guides.js'

test('docs/postgres.md contains the current CREATE TABLE statement', () => {
  const sql = new TableSetup(undefined, '', processWarnings).current.createAndGrantSql.replaceAll('role_that_locks', 'app')
  expect(getGuideBlock('postgres', 'Privileges', 'sql').match(/\S+/g)).toEqual(sql.match(/\S+/g))
})
