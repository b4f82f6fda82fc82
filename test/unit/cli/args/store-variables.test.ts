import { afterEach, expect, test, vi } from 'vitest'
import { parseCommandLine, STORE_OPTIONS } from '../../../../src/cli/args/options.js'
import { getStoreOptions } from '../../../../src/cli/args/store-options.js'

/** test/cli/store-selection.ci.test.ts follows the advice of these errors. */

afterEach(() => vi.unstubAllEnvs())

function getOptions(flags: string, env: Record<string, string>) {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  return getStoreOptions(parseCommandLine(flags.split(' '), STORE_OPTIONS))
}

test.each([
  ['', { HALOCKSMITH_NODES: 'a,b' }, 'pass --nodes "$HALOCKSMITH_NODES"'],
  ['', { HALOCKSMITH_SENTINELS: 'a,b' }, 'pass --sentinels "$HALOCKSMITH_SENTINELS"'],
  ['', { HALOCKSMITH_URL: '', REDIS_URL: 'redis://cache' }, 'pass --url "$REDIS_URL"'],
  ['', { REDIS_URL: '' }, 'pass --url localhost:6379'],
  ['--nodes a,b', { HALOCKSMITH_PREFIX: 'shop:' }, 'HALOCKSMITH_PREFIX is set, but is not read'],
  ['--url postgres://db/app', { HALOCKSMITH_TABLE: 'locks' }, 'HALOCKSMITH_TABLE is set, but is not read'],
  ['--url mysql://db/app', { HALOCKSMITH_TABLE: 'locks' }, 'HALOCKSMITH_TABLE is set, but is not read'],
  ['--url mongodb://db/app', { HALOCKSMITH_TABLE: 'locks' }, 'HALOCKSMITH_TABLE is set, but is not read'],
  ['--sentinels a,b', { REDIS_URL: 'redis://cache/3' }, 'set HALOCKSMITH_URL="$REDIS_URL"'],
  ['--sentinels a,b', { REDIS_URL: 'rediss://cache' }, 'set HALOCKSMITH_URL="$REDIS_URL"'],
  ['--sentinels a,b', { REDIS_URL: 'redis://:secret@cache', HALOCKSMITH_URL: 'file:locks' }, 'set HALOCKSMITH_URL="$REDIS_URL"'],
])('rejects %j with %j', (flags, env, message) => {
  expect(() => getOptions(flags, env)).toThrow(message)
})

test.each([
  ['--url cache', { HALOCKSMITH_PREFIX: '' }],
  ['--url cache', { HALOCKSMITH_PREFIX: '__halocksmith:' }],
  ['--url cache', { HALOCKSMITH_TABLE: 'locks' }],
  ['--url postgres://db/app', { HALOCKSMITH_TABLE: 'halocksmith' }],
  ['--url postgres://db/app', { HALOCKSMITH_NODES: 'a,b' }],
  ['--nodes a,b', { HALOCKSMITH_SENTINELS: 'a,b' }],
  ['--sentinels a,b', { HALOCKSMITH_SENTINEL_NAME: 'main' }],
  ['--sentinels a,b', { REDIS_URL: 'redis://cache:6379' }],
])('%j selects the same locks with %j as without', (flags, env) => {
  const expected = getOptions(flags, {})
  expect(getOptions(flags, env)).toEqual(expected)
})

test("--sentinels reads the primary's credentials from HALOCKSMITH_URL", () => {
  const url = 'redis://:secret@primary/3'
  expect(getOptions('--sentinels a,b', { HALOCKSMITH_URL: url, REDIS_URL: 'redis://cache/1' })).toMatchObject({ redis: { url } })
})
