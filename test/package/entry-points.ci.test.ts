import { mkdtempSync } from 'node:fs'
import { describe, inject } from 'vitest'
import { requirePostgres, requireRedis } from './required-servers.js'
import { testEntryPoint } from './test-entry-points.js'

// entry-points.matrix.test.ts has the other stores, runtimes and bundlers.

describe('halocksmith/redis', () => {
  const redis = requireRedis()
  testEntryPoint('redis', () => redis.url, ['fast'])
})

describe('halocksmith/postgres', () => {
  const postgres = requirePostgres()
  testEntryPoint('postgres', () => postgres.url, ['fast'])
})

describe('halocksmith/sqlite', () => {
  testEntryPoint('sqlite', () => `file:${mkdtempSync(`${inject('app')}-locks-`)}`, ['fast'])
})
