import { resolve } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { checkIntendedForRedis } from '../../../../src/store/redis/options/mistaken-urls.js'
import { parseFileUrl } from '../../../../src/store/sqlite/url.js'
import { processWarnings } from '../../../../src/warnings.js'
import { collectEvents } from '../../../support/locksmiths.js'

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
    expect(parseFileUrl(url, processWarnings, 'win32')).toBe('C:\\my app\\locks')
  })

  test.each(['\\\\?\\C:\\locks', '\\\\server\\share\\locks'])('the path %s is unchanged', (path) => {
    expect(parseFileUrl(`file:${path}`, processWarnings, 'win32')).toBe(path)
  })

  test('a path without the scheme is rejected with the correct form', () => {
    expect(() => checkIntendedForRedis('C:\\locks', '', processWarnings, 'win32')).toThrow('as in file:C:\\locks')
  })
})

test.each(['win32', 'darwin', 'linux'] as const)('a host is rejected on %s', (platform) => {
  expect(() => parseFileUrl('file://server/share', processWarnings, platform)).toThrow('has the host server')
})

test('a drive letter is not special on other systems', () => {
  expect(() => parseFileUrl('file://C:/locks', processWarnings, 'darwin')).toThrow('has the host C:')
  expect(parseFileUrl('file:/C:/locks', processWarnings, 'darwin')).toBe('/C:/locks')
})

const collectWarnings = (url: string) => collectEvents('halocksmith:warning', async () => parseFileUrl(url, processWarnings))

test.each(['$HOME/locks', `/run/\${USER}/locks`, '%TEMP%/locks', ' /var/lock', '"/var/lock"', '~app/locks', 'undefined/locks'])(
  'warns about the path %j, and uses it as it is',
  async (path) => {
    const message = expect.stringContaining(JSON.stringify(resolve(path)))
    expect(await collectWarnings(`file:${path}`)).toMatchObject([{ code: 'DIRECTORY_NAME', message }])
    expect(parseFileUrl(`file:${path}`, processWarnings)).toBe(resolve(path))
  },
)

test('warns about ~ if HOME is empty', async () => {
  vi.stubEnv('HOME', '')
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(await collectWarnings('file:~/locks')).toMatchObject([{ message: expect.stringContaining('HOME is not an absolute path') }])
})

test.each(['.locks', '~/locks', '/my app/100%/locks', '/caf%C3%A9', "/o'brien/C$/locks"])(
  'does not warn about the path %j',
  async (path) => {
    expect(await collectWarnings(`file:${path}`)).toEqual([])
  },
)
