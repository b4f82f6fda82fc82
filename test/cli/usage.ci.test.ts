import { describe, expect, test } from 'vitest'
import { useCli } from '../support/processes/cli.js'

// No server listens on this port.
const { start, call } = useCli({ url: 'redis://127.0.0.1:1' })

describe('a usage error exits with 64 before connecting to a server', () => {
  test.each([
    [['run', '', '--', 'true'], 'the name is empty. Check for an unset shell variable'],
    [['run', 'x'], 'missing -- before the command. Use: halocksmith run x -- COMMAND'],
    [['run', 'x', 'ls', '-l'], 'missing -- before the command. Use: halocksmith run x -- ls -l'],
    [['run', 'x', '--'], 'missing command after --'],
    [['run', '--no-wiat', 'x', '--', 'true'], 'unknown option --no-wiat. Did you mean --no-wait?'],
    [['run', '--wait', '1', '--no-wait', 'x', '--', 'true'], '--wait and --no-wait cannot be used together'],
    [['run', '--slots', '0', 'x', '--', 'true'], '--slots must be an integer from 1'],
    [['run', '--lead', '--once', 'x', '--', 'true'], '--once and --lead cannot be used together'],
    [['run', '--keep', '1h', 'x', '--', 'true'], '--keep has no effect without --once'],
    [['run', '--ttl', '1ms', 'x', '--', 'true'], '--ttl must be at least 20 ms'],
    [[], 'missing command. Run halocksmith --help for a list of commands'],
    [['ls', 'a', 'b'], 'expected at most one name prefix'],
    [['show'], 'show requires exactly one lock name'],
    [['release', 'x'], 'Pass --yes'],
    [['completion', 'ksh'], 'halocksmith completion bash, zsh or fish'],
  ])('%j', async (args, message) => {
    const { code, err, out } = await call(...args)
    expect({ code, out }).toEqual({ code: 64, out: '' })
    expect(err).toMatch(/^halocksmith: .*\n$/)
    expect(err).toContain(message)
  })
})

test.each([
  [
    ['dashboard'],
    { HALOCKSMITH_DASHBOARD_TOKEN: 'short' },
    /^halocksmith: HALOCKSMITH_DASHBOARD_TOKEN must be a string of at least \d+ characters\n$/,
  ],
  [['dashboard', '--allow-host', 'a/b'], {}, /^halocksmith: --allow-host must contain only hostnames/],
  [['ls'], { HALOCKSMITH_URL: 'http://a' }, /^halocksmith: HALOCKSMITH_URL must start with /],
  [['ls'], { HALOCKSMITH_URL: '' }, /^halocksmith: HALOCKSMITH_URL is empty/],
  [['ls', '--url', 'http://a'], {}, /^halocksmith: --url must start with /],
])('%j with %j: the error names the flag or variable that supplied the value', async (args, env, message) => {
  expect(await start(args, { env }).exited).toMatchObject({ code: 64, out: '', err: expect.stringMatching(message) })
})
