import { afterEach, expect, test, vi } from 'vitest'
import { describeIgnoredVariables } from '../../../../src/cli/args/store-options.js'

afterEach(() => vi.unstubAllEnvs())

const POSTGRES = { url: 'postgres://db/app' }

test.each([
  ['HALOCKSMITH_TABLE', 'locks', POSTGRES, '--table'],
  ['HALOCKSMITH_TABLE', 'halocksmith', POSTGRES, undefined],
  ['HALOCKSMITH_TABLE', 'locks', { url: 'redis://cache' }, undefined],
  ['HALOCKSMITH_NODES', 'a,b', {}, '--nodes'],
  ['HALOCKSMITH_NODES', 'a,b', POSTGRES, undefined],
  ['HALOCKSMITH_SENTINELS', 'a,b', {}, '--sentinels'],
  ['HALOCKSMITH_SENTINELS', 'a,b', { nodes: ['a', 'b'] }, undefined],
  ['HALOCKSMITH_SENTINEL_NAME', 'main', { sentinels: ['a', 'b'] }, undefined],
])('%s=%s with %j suggests the flag %s', (variable, value, options, flag) => {
  vi.stubEnv(variable, value)
  const messages = describeIgnoredVariables({ values: {}, positionals: [], rest: undefined }, options)
  expect(messages).toEqual(flag === undefined ? [] : [expect.stringMatching(`^${variable} is ignored.* pass ${flag}$`)])
})
