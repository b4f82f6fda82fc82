import { expect, test } from 'vitest'
import { describeStore } from '../../../src/locksmith/store-description.js'
import type { StoreConfig } from '../../../src/store/factory.js'

test.each([
  ['db-1:5432,[::1]:5433', { servers: ['db-1:5432', '[::1]:5433'] }],
  ['the configured address', {}],
])('lists the PostgreSQL servers only if the driver knows them: %s', (address, fields) => {
  const config = { table: {}, driver: { address }, prefix: '' } as StoreConfig
  expect(describeStore(config)).toEqual({ store: 'PostgreSQL', ...fields, prefix: '' })
})
