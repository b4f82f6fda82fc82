import { afterEach, describe, expect, test, vi } from 'vitest'
import { parseCommandLine } from '../../../../src/cli/args/options.js'
import { parseRunArgs } from '../../../../src/cli/args/run-args.js'
import { getCommandOptions } from '../../../../src/cli/commands.js'

afterEach(() => vi.unstubAllEnvs())

const parseRun = (...args: string[]) => parseRunArgs(parseCommandLine(args, getCommandOptions('run')))

describe('the arguments of run', () => {
  test.each(['/bin/zsh', ''])('pass the value of -c to the shell as one string, with SHELL=%j', (shell) => {
    vi.stubEnv('SHELL', shell)
    for (const args of [
      ['x', '-c', 'a "b"; c'],
      ['-c', 'a "b"; c', 'x'],
      ['-c', 'a "b"; c', '--', 'x'],
    ])
      expect(parseRun(...args)).toMatchObject({ name: 'x', command: [shell || '/bin/sh', '-c', 'a "b"; c'] })
  })

  test('may contain a lock name that starts with a dash', () => {
    expect(parseRun('-n', '--', '--dash', '--', 'ls', '--', '-l')).toMatchObject({ name: '--dash', command: ['ls', '--', '-l'], waitMs: 0 })
  })

  test.each([
    [['x', 'grep', '-n', "it's", 'a b'], "halocksmith run x -- grep -n 'it'\\''s' 'a b'"],
    [['-w5', 'a $(b)', 'ls'], "halocksmith run --wait 5 'a $(b)' -- ls"],
    [['x', '-c', 'a', '--', 'b'], '--command and a command after -- cannot be used together'],
    [['x', '-s', '-x', '--', 'b'], '--shared and --exclusive cannot be used together'],
    [['x', '-x', '--slots=2', '--', 'b'], '--slots and --exclusive cannot be used together'],
    [['-c', 'a'], 'run requires a lock name'],
    [['--', 'a'], 'run requires a lock name'],
  ])('are rejected: %j', (args, message) => {
    expect(() => parseRun(...args)).toThrow(message)
  })

  test('are exclusive by default, so --exclusive changes nothing', () => {
    expect(parseRun('-x', 'x', '--', 'a')).toEqual(parseRun('x', '--', 'a'))
    expect(parseRun('-e', '--once', 'x', '--', 'a')).toEqual(parseRun('--once', 'x', '--', 'a'))
  })
})
