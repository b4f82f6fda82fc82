import { homedir } from 'node:os'
import { resolve } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { checkIntendedForRedis } from '../../../../src/store/redis/options/mistaken-urls.js'
import { parseFileUrl } from '../../../../src/store/sqlite/url.js'
import { processWarnings } from '../../../../src/warnings.js'
import { expectOptionError } from '../../../support/option-error.js'

describe('on Windows', () => {
  test.each([
    'file:C:\\my app\\locks',
    'file:C:/my app/locks',
    'file:/C:/my app/locks',
    'file://C:\\my app\\locks',
    'file://C:/my%20app/locks',
    'file:///C:\\my app\\locks',
    'file:///C:/my%20app/locks',
    'file:///C%3A/my%20app/locks',
    'file://localhost/C:/my%20app/locks',
    new URL('file:///C:/my app/locks'),
  ])('%s names a directory on drive C:', (url) => {
    expect(parseFileUrl(url, false, 'win32')).toBe('C:\\my app\\locks')
  })

  test.each(['\\\\?\\C:\\locks', '\\\\server\\share\\locks'])('the path %s is unchanged', (path) => {
    expect(parseFileUrl(`file:${path}`, false, 'win32')).toBe(path)
  })

  test('a path without the scheme is rejected with the correct form', () => {
    expect(() => checkIntendedForRedis('C:\\locks', '', processWarnings, 'win32')).toThrow('as in file:C:\\locks')
  })
})

test.each(['win32', 'darwin', 'linux'] as const)('a host is rejected on %s', (platform) => {
  expect(() => parseFileUrl('file://server/share', false, platform)).toThrow('has the host server')
})

test('a drive letter is not special on other systems', () => {
  expect(() => parseFileUrl('file://C:/locks', false, 'darwin')).toThrow('has the host C:')
  expect(parseFileUrl('file:/C:/locks', false, 'darwin')).toBe('/C:/locks')
})

test.each([
  ...['$HOME/locks', `/run/\${USER}/locks`, '%TEMP%/locks', ' /var/lock', '"/var/lock"', '~app/locks', '/srv/shop\r/locks'],
  ...['undefined/locks', '/var/lock/undefined', 'null/locks', '/var/lock/app # on all hosts', '.locks #shared'],
])('the path %j is refused, and used as it is with allowUnusualNames', (path) => {
  expect(expectOptionError(() => parseFileUrl(`file:${path}`)).message).toContain('pass allowUnusualNames: true')
  expect(parseFileUrl(`file:${path}`, true)).toBe(resolve(path))
})

test('~ is refused if HOME is empty', () => {
  vi.stubEnv('HOME', '')
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(() => parseFileUrl('file:~/locks')).toThrow('HOME is not an absolute path')
})

test.each(['.locks', '~/locks', '/my app/100%/locks', '/caf%C3%A9', "/o'brien/C$/locks", '/ci/Build #12/locks', '/src/c#/locks'])(
  'the path %j is accepted',
  (path) => {
    expect(parseFileUrl(`file:${path}`)).toBe(resolve(path.replace('~', homedir())))
  },
)
