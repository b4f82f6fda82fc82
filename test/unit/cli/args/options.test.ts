import { describe, expect, test } from 'vitest'
import { parseCommandLine } from '../../../../src/cli/args/options.js'
import { findClosestMatch } from '../../../../src/cli/args/usage.js'
import { COMMANDS, getCommandOptions } from '../../../../src/cli/commands.js'
import { formatHelp } from '../../../../src/cli/output/help.js'

const specs = getCommandOptions('run')

describe('option parsing', () => {
  test('accepts options before and after the name, with and without =', () => {
    const parsed = parseCommandLine(['--wait=5s', 'x', '--slots', '2', '--no-wait', '--', 'ls', '--wait', '--'], specs)
    expect(parsed).toEqual({ values: { wait: '5s', slots: '2', 'no-wait': true }, positionals: ['x'], rest: ['ls', '--wait', '--'] })
  })

  test.each([
    [['-n', '-E', '9', 'x'], { 'no-wait': true, 'conflict-exit-code': '9' }],
    [['-nE', '9', 'x'], { 'no-wait': true, 'conflict-exit-code': '9' }],
    [['-snE9', 'x'], { shared: true, 'no-wait': true, 'conflict-exit-code': '9' }],
    [['x', '-w', '0.5'], { wait: '0.5' }],
    [['-w.5', 'x'], { wait: '.5' }],
    [['-ex', 'x'], { exclusive: true }],
    [['--nb', 'x'], { 'no-wait': true }],
    [['--nonblock', 'x', '--exclusive', '--verbose'], { 'no-wait': true, exclusive: true, verbose: true }],
    [['--timeout', '5', 'x'], { wait: '5' }],
    [['--timeout=5', 'x', '-c', 'a; b'], { wait: '5', command: 'a; b' }],
  ])('accepts the options of flock(1): %j', (args, values) => {
    expect(parseCommandLine(args, specs)).toEqual({ values, positionals: ['x'], rest: undefined })
  })

  test('leaves the options of the command to the command if -- is missing', () => {
    expect(parseCommandLine(['-n', 'x', 'grep', '-n', '--wait'], specs)).toMatchObject({
      values: { 'no-wait': true },
      positionals: ['x', 'grep', '-n', '--wait'],
    })
  })

  test.each([
    [['--wiat', '5'], 'unknown option --wiat. Did you mean --wait?'],
    [['-q'], 'unknown option -q'],
    [['--w', '5'], 'unknown option --w'],
    [['-w'], '-w requires a value: TIME'],
    [['--constructor'], 'unknown option --constructor'],
    [['--wait'], '--wait requires a value: TIME'],
    [['--wait='], '--wait requires a value: TIME'],
    [['--wait', '--once'], '--wait requires a value: TIME'],
    [['--once=yes'], '--once does not take a value'],
  ])('rejects %j', (args, message) => {
    expect(() => parseCommandLine(args, specs)).toThrow(new RegExp(`^${message.replace('?', '\\?')}$`))
  })
})

test.each([
  ['shwo', 'show'],
  ['list', 'ls'],
  ['relase', 'release'],
  ['xyz', undefined],
  ['', undefined],
])('for %j, suggests %s', (word, suggestion) => {
  expect(findClosestMatch(word, Object.keys(COMMANDS))).toBe(suggestion)
})

test.each([undefined, 'completion', ...Object.keys(COMMANDS)])('the help for %s fits an 80x24 terminal', (command) => {
  const lines = formatHelp(command).trimEnd().split('\n')
  expect(lines.length).toBeLessThan(24)
  expect(lines.filter((line) => line.length > 80)).toEqual([])
})

test.each(['nosuch', 'constructor', '__proto__'])('throws when help is requested for the unknown command %s', (command) => {
  expect(() => formatHelp(command)).toThrow(`unknown command ${command}`)
})

test('the help begins with the usage, a description, a store and three examples', () => {
  const lines = formatHelp().split('\n')
  expect(lines[0]).toBe('Usage: halocksmith COMMAND [options]')
  expect(lines[3]).toMatch(/^ {2}export HALOCKSMITH_URL=/)
  expect(lines.slice(4, 7).every((line) => line.startsWith('  halocksmith '))).toBe(true)
  expect(lines[7]).toBe('')
})
