import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { translateMongodbError } from '../../../src/store/mongodb/failures.js'
import { translateMysqlError } from '../../../src/store/mysql/failures.js'
import { translatePostgresError } from '../../../src/store/postgres/failures.js'
import { LockTable } from '../../../src/store/postgres/table/lock-table.js'

/** The name of the database in a URL that has `;` in place of `?`. */
const DATABASE = 'app;password=hunter2'
const TABLE = new LockTable({ schema: 'public', name: 'locks', createsSchema: false })

const createError = (fields: object) => Object.assign(new Error(`no database "${DATABASE}"`), fields)

test.each([
  ['PostgreSQL', () => translatePostgresError(createError({ code: '3D000' }), 'db:5432', TABLE)],
  ['MySQL', () => translateMysqlError(createError({ errno: 1_049 }), 'MySQL', `\`${DATABASE}\`.\`locks\``, false)],
  ['MongoDB', () => translateMongodbError(createError({ code: 73 }), 'MongoDB')],
])('an error of %s does not repeat a password in the name of the database', (_, translate) => {
  const failure = translate()
  expect(failure).toMatchObject({ kind: 'refused', message: expect.stringContaining('app;password=***') })
  expect(inspect(failure, { showHidden: true })).not.toContain('hunter2')
})

test.each([{ message: 42 }, { message: 'password=hunter2', stack: [] }])('%j, which is not an Error, is an outage', (value) => {
  expect(translatePostgresError(value, 'db:5432', TABLE)).toMatchObject({ kind: 'unreachable', cause: value })
})
