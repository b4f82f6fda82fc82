import { expect, test } from 'vitest'
import { postgresProvider } from '../../../../src/store/postgres/provider.js'

test.each([
  ['db-1:5432,[::1]:5433', { servers: ['db-1:5432', '[::1]:5433'] }],
  ['the configured address', {}],
])('lists the PostgreSQL servers only if the driver knows them: %s', (address, fields) => {
  expect(postgresProvider.describe({ driver: { address }, prefix: '' } as never)).toEqual({ ...fields, prefix: '' })
})
