import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseDuration } from '../../../src/cli/args/duration.js'
import { parseCommandLine } from '../../../src/cli/args/options.js'
import { getStoreOptions } from '../../../src/cli/args/store-options.js'
import { UsageError } from '../../../src/cli/args/usage.js'
import { COMMANDS, getCommand, getCommandOptions } from '../../../src/cli/commands.js'
import { parseBashLine } from '../../../src/cli/completion/shell-words.js'
import { hidePasswords } from '../../../src/cli/output/passwords.js'
import { isLockError } from '../../../src/errors.js'
import { anyTextOf, fuzzParams } from '../../support/util/fuzz.js'

const anyPassword = anyTextOf([...':/?#@&=%,. "\'\\$\té'], 3).map((noise) => `sesame${noise}sesame`)
const anyUrl = fc
  .tuple(
    fc.constantFrom(
      'redis://:*@localhost',
      'postgres://app:*@localhost/db',
      'mysql://localhost/db?password=*',
      'mongodb://app:*@localhost',
      'postgres://app:*@localhost/db?sslpassword=sesame',
      'mongodb://localhost/?authMechanismProperties=AWS_SESSION_TOKEN:*',
    ),
    anyPassword,
  )
  .map(([form, password]) => form.replace('*', () => password))

/** Takes the steps that precede the first request to the store, and returns the message of the error, if any. */
async function validate(args: readonly string[]): Promise<string> {
  try {
    const [name = '', ...rest] = args
    const handler = await getCommand(name).load()
    const parsed = parseCommandLine(rest, getCommandOptions(name))
    handler.validate(parsed)
    getStoreOptions(parsed)
    return ''
  } catch (error) {
    if (!(error instanceof UsageError || isLockError(error, 'LOCK_OPTION'))) throw error
    return hidePasswords(error.message, args)
  }
}

test.each(Object.keys(COMMANDS))('a usage error of %s has no password, wherever the URL is', async (command) => {
  const flags = Object.keys(getCommandOptions(command)).map((option) => `--${option}`)
  const lines = [[command], [command, 'x'], ...(command === 'run' ? [[command, 'x', '--', 'true']] : [])]
  const property = fc.asyncProperty(anyUrl, async (url) => {
    const asValue = flags.flatMap((flag) => [[flag, url], [`${flag}=${url}`]])
    const insertions = [[url], [`-w${url}`], [`--${url}`], [`--url ${url}`], ...asValue]
    for (const line of lines) {
      for (let position = 0; position <= line.length; position++) {
        for (const words of insertions) {
          const args = line.toSpliced(position, 0, ...words)
          expect(await validate(args), args.join(' ')).not.toContain('sesame')
        }
      }
    }
  })
  await fc.assert(property, fuzzParams(command === 'run' ? 5 : 3))
})

test.each([
  ['redis://:redis@redis', 'redis://:***@redis'],
  ['rediss://sesame@cache', 'rediss://***@cache'],
  ['postgres://app:123/4@db', 'postgres://app:***@db'],
  ['https://app:sesame@example.com', 'https://app:***@example.com'],
  ['host=db sslpassword=sesame', 'host=db sslpassword=***'],
  ['Server=db;Uid=app;Pwd=sesame', 'Server=db;Uid=app;Pwd=***'],
  ['cache:6380,password=sesame', 'cache:6380,password=***'],
  ['--prefix=password=sesame', '--prefix=password=***'],
  ['postgres://app:sesame@db/app?sslpassword=sesame', 'postgres://app:***@db/app?***'],
  ['postgres://app:sesame@db/app?oauth_client_secret=a@sesame', 'postgres://app:***'],
  ['mysql://db/app?ssl={"key":"sesame","passphrase":"sesame"}', 'mysql://db/app?***'],
  ['mongodb://db/?authMechanismProperties=AWS_SESSION_TOKEN:sesame', 'mongodb://db/?***'],
  ['redis://cache?auth=sesame', 'redis://cache?***'],
])('%s is printed as %s', (argument, printed) => {
  expect(hidePasswords(argument, [argument])).toBe(printed)
})

test.each(['user:joe@example.com', 'https://example.com:8443/@joe', 'ssh://git@example.com'])('the name %s is printed in full', (name) => {
  expect(hidePasswords(name, [name])).toBe(name)
})

test('a duration is a whole number of milliseconds, or a usage error', () => {
  const property = fc.property(anyTextOf([...'019.dhms -e', 'ms', '1h', '30m', '9'.repeat(400)], 6), (text) => {
    try {
      const ms = parseDuration('wait', text)
      return Number.isSafeInteger(ms) && ms >= 0
    } catch (error) {
      return error instanceof UsageError
    }
  })
  fc.assert(property, fuzzParams(500))
})

test('a duration with many spaces is parsed to the end', () => {
  const spaces = ' '.repeat(10_000)
  expect(parseDuration('wait', `1d${spaces}1ms`)).toBe(86_400_001)
  expect(() => parseDuration('wait', `1d${spaces}x`)).toThrow(UsageError)
})

test('completion accepts any unfinished line', () => {
  const property = fc.property(anyTextOf([...' "\'\\$`:=;|(x', "$'", '\\u', '\\x', '\\U', 'ffffffff', '\n'], 8), (text) => {
    parseBashLine(`halocksmith show ${text}`, ' :="\'')
  })
  fc.assert(property, fuzzParams(500))
})

test.each(['reset-password=1', 'docker://nginx:1.25@sha256:ab', 'app://tenant:42/user/a@b.c'])(
  'the lock name %s is printed in full',
  (name) => {
    expect(hidePasswords(name, [name])).toBe(name)
  },
)
