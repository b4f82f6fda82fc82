import { readFileSync } from 'node:fs'
import { beforeEach, expect, inject, test } from 'vitest'
import { useRedis } from '../support/servers/redis.js'
import { run, runNode, runWithEnv } from './run.js'

const redis = useRedis()

beforeEach(() => {
  process.env.REDIS_URL = redis.url
})

test.each(['commonjs.cjs', 'module.mjs', 'exports.mjs', 'rate-limit.mjs'])('%s runs', async (program) => {
  expect(await runNode(inject('app'), program)).toBe('done\n')
})

test('the command line runs', async () => {
  const npx = (...args: string[]) => run(inject('app'), 'npx', '--no-install', 'halocksmith', ...args)
  const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))
  expect(await npx('--version')).toBe(`${version}\n`)
  expect(await npx('run', '--url', redis.url, 'x', '--', 'echo', 'two words')).toBe('two words\n')
})

test.each([
  ['Bun', []],
  ['Deno', ['run', '-A']],
] as const)('the command line runs in %s', async (runtime, flags) => {
  const env = { HALOCKSMITH_URL: redis.url, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' }
  const cli = (...args: string[]) =>
    runWithEnv(env, inject('app'), inject('runtimes')[runtime], ...flags, 'node_modules/halocksmith/dist/cli/main.js', ...args)
  expect(await cli('run', 'x', '--', 'echo', 'two words')).toBe('two words\n')
  expect(await cli('ls')).not.toContain('HOLDER')
})
