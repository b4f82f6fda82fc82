import { expect, test } from 'vitest'
import { mustRunAllTests, removeProductVariables } from '../../support/environment.js'

test('removes the variables that configure the product, and keeps those of the tests', () => {
  const removed = ['REDIS_URL', 'DATABASE_URL', 'HALOCKSMITH_URL', 'HALOCKSMITH_TOKEN', 'PGHOST', 'PGCONNECT_TIMEOUT']
  const kept = ['PATH', 'HALOCKSMITH_FUZZ', 'HALOCKSMITH_RUN_DIR', 'HALOCKSMITH_TEST_STORE']
  const env = Object.fromEntries([...removed, ...kept].map((name) => [name, 'value']))
  removeProductVariables(env)
  expect(Object.keys(env)).toEqual(kept)
})

test.each([
  [{ CI: 'true' }, 'linux', true],
  [{ CI: 'true' }, 'darwin', false],
  [{ CI: '' }, 'linux', false],
  [{}, 'linux', false],
] as const)('with %j on %s, all tests must run: %s', (env, platform, expected) => {
  expect(mustRunAllTests(env, platform)).toBe(expected)
})
