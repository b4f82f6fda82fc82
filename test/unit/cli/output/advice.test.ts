import { expect, test } from 'vitest'
import { parseCommandLine, STORE_OPTIONS } from '../../../../src/cli/args/options.js'
import { getStoreOptions, toStoreFlags } from '../../../../src/cli/args/store-options.js'
import { formatCommand } from '../../../../src/cli/output/advice.js'

/** test/cli/advice.ci.test.ts runs the commands. */

test.each([
  '--url rediss://cache.example:6380/2',
  '--nodes a:1,b:2,c:3 --prefix app:',
  '--sentinels a:1,b:2 --sentinel-name main',
  '--url file:/var/lock/app --allow-unusual-names',
  '--url mysql://db.example/app --table locks',
  '--url mongodb://a:1,b:2/app --table locks',
])('advice keeps %s', (flags) => {
  const options = getStoreOptions(parseCommandLine(flags.split(' '), STORE_OPTIONS))
  expect(formatCommand('show', toStoreFlags(options), 'x')).toBe(`halocksmith show ${flags} x`)
})

test('advice knows every store option', () => {
  expect(Object.keys(toStoreFlags({ url: 'cache' }))).toEqual(Object.keys(STORE_OPTIONS))
})

test.each([
  ['url', 'postgres://app:se/cret@db/app'],
  ['url', 'postgres://db/app?sslpassword=secret'],
  ['url', 'redis://app:secret'],
  ['url', 'cache:6380,password=secret'],
  ['nodes', 'a:1,redis://:secret@b:2'],
  ['sentinels', 'a:1?password=secret'],
])('advice has a placeholder for --%s %s', (option, value) => {
  expect(formatCommand('show', { [option]: value }, 'x')).toBe(`halocksmith show --${option} '<${option}>' x`)
})

test.each([':secret@cache:6379', 'app:secret@db'])('hides the argument %s of the command, which has no scheme', (argument) => {
  expect(formatCommand('run', {}, 'k', ['sync', argument])).toBe("halocksmith run k -- sync '<argument>'")
})
