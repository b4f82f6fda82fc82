import { expect } from 'vitest'
import type { LockStore } from '../../../src/memory.js'
import { openPostgresStore } from '../../../src/store/postgres/open.js'
import { type PostgresOptions, resolvePostgresOptions } from '../../../src/store/postgres/options.js'
import type { ConformanceCase } from '../../../src/testing/conformance/case.js'
import type { StoreHarness } from '../../../src/testing/conformance/store/harness.js'
import { storeConformance } from '../../../src/testing/index.js'
import { processWarnings } from '../../../src/warnings.js'
import { ALL_CAPABILITIES, openPair, TEST_TIMINGS } from '../store/store-cases.js'
import type { TestPostgres } from './postgres.js'

/** Returns a store's connection options, which are not known until a case runs. */
export type GetConnectionOptions = () => {
  readonly url?: string
  readonly client?: unknown
  readonly listenUrl?: string
  readonly postgres?: PostgresOptions
}

/** The conformance suite for one way of connecting to a server. */
export function postgresSuite(
  postgres: TestPostgres,
  getConnection: GetConnectionOptions,
  overrides: Partial<StoreHarness> = {},
): ConformanceCase[] {
  const open = (prefix: string): LockStore => {
    const { listenUrl, postgres: options, ...source } = getConnection()
    return openPostgresStore(resolvePostgresOptions(source, { ...options, listenUrl }, prefix, processWarnings), TEST_TIMINGS)
  }
  return storeConformance({
    ...TEST_TIMINGS,
    ...ALL_CAPABILITIES,
    ...overrides,
    open: async () => openPair(open, (prefix) => expectNothingHeld(postgres, prefix)),
  })
}

/** Asserts that every row expires within an hour, as leases and the tombstones that reject late writes do. */
async function expectNothingHeld({ server }: TestPostgres, prefix: string): Promise<void> {
  const longLived = 'part = 0 AND starts_with(name, $1) AND ends_ms > extract(epoch FROM now()) * 1000 + 3600000'
  expect(await server.query(`SELECT name, state FROM halocksmith.halocksmith WHERE ${longLived}`, [prefix])).toEqual([])
}
