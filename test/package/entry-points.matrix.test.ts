// Repeats test/package/entry-points.ci.test.ts with the other stores, runtimes and bundlers.

import { mkdtempSync } from 'node:fs'
import { describe, inject } from 'vitest'
import { useRecordServer } from '../support/servers/record-servers.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { testEntryPoint } from './test-entry-points.js'

describe('halocksmith/redis', () => {
  const redis = requireRedis()
  testEntryPoint('redis', () => redis.url, ['slow'])
})

describe('halocksmith/postgres', () => {
  const postgres = requirePostgres()
  testEntryPoint('postgres', () => postgres.url, ['slow'])
})

describe('halocksmith/sqlite', () => {
  testEntryPoint('sqlite', () => `file:${mkdtempSync(`${inject('app')}-locks-`)}`, ['slow'])
})

describe.each([
  ['mysql', 'mysql-mariadb'],
  ['mongodb', 'mongodb-replica-set'],
] as const)('halocksmith/%s', (store, name) => {
  const server = useRecordServer(name)
  testEntryPoint(store, () => server.url, ['fast', 'slow'])
})
