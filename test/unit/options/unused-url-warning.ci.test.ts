import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLocksmith, type LocksmithOptions, type LockWarning } from '../../../src/index.js'

/** A URL in the environment that the options do not use causes one warning per process. */

const emitted = vi.spyOn(process, 'emitWarning')

beforeEach(() => {
  vi.resetModules()
  emitted.mockReset().mockImplementation(() => {})
})
afterEach(() => vi.unstubAllEnvs())

async function collectWarnings(env: Record<string, string>, options?: LocksmithOptions): Promise<string[]> {
  for (const name of ['HALOCKSMITH_URL', 'REDIS_URL']) vi.stubEnv(name, env[name])
  const warnings: LockWarning[] = []
  await createLocksmith({ ...options, onWarning: (warning) => void warnings.push(warning) }).close()
  for (const { code } of warnings) expect(code).toBe('NO_EFFECT')
  return warnings.map(({ message }) => message)
}

test('warns once per process', async () => {
  vi.stubEnv('REDIS_URL', 'cache')
  // The modules are loaded again, as in a new process.
  const loaded = await import('../../../src/index.js')
  for (let i = 0; i < 2; i++) await loaded.createLocksmith().close()
  expect(emitted.mock.calls).toEqual([[expect.any(String), { type: 'HalocksmithWarning', code: 'HALOCKSMITH_NO_EFFECT' }]])
})

test.each<[string, Record<string, string>, LocksmithOptions | undefined]>([
  ['REDIS_URL', { REDIS_URL: 'redis://:secret@cache' }, undefined],
  ['REDIS_URL', { REDIS_URL: 'redis://localhost:6379/1' }, { url: undefined, ttlMs: 5_000 }],
  ['HALOCKSMITH_URL', { HALOCKSMITH_URL: 'file:locks', REDIS_URL: 'cache' }, {}],
])('warns if %s is set but the options have no URL: %j', async (variable, env, options) => {
  const warnings = await collectWarnings(env, options)
  expect(warnings).toEqual([
    expect.stringContaining(`${variable} is set, but createLocksmith() received no url and uses Redis on 127.0.0.1:6379`),
  ])
  expect(warnings[0]).toContain(`Pass url: process.env.${variable} to use it`)
  expect(warnings[0]).not.toContain('secret')
})

test.each<[string, Record<string, string>, LocksmithOptions | undefined]>([
  ['no environment variable', {}, undefined],
  ['an empty variable', { REDIS_URL: '' }, undefined],
  ['the default server in the variable', { REDIS_URL: 'redis://localhost:6379' }, undefined],
  ['another URL in the options', { REDIS_URL: 'cache' }, { url: 'localhost' }],
  ['a port in the options', { REDIS_URL: 'cache' }, { redis: { port: 6_380 } }],
])('does not warn with %s', async (_, env, options) => {
  expect(await collectWarnings(env, options)).toEqual([])
})

test('does not warn in the v2 API, whose applications use their own variables', async () => {
  vi.stubEnv('REDIS_URL', 'cache')
  const { default: halocksmith } = await import('../../../src/index.js')
  await halocksmith().close()
  expect(emitted).not.toHaveBeenCalled()
})
