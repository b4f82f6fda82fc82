import { describe, expect, test, vi } from 'vitest'
import { type FileSystemProbe, getNetworkFileSystem, isHostMount } from '../../../src/store/sqlite/directory/file-system-type.js'
import {
  getPosixShell,
  getSocketRoute,
  hasBootId,
  hasPosixProcesses,
  hasProcFileSystem,
  stopsClockInSuspend,
} from '../../../src/util/platform.js'

/** The branches for macOS and Windows, with the replies that those systems give. */

const fail = (): never => {
  throw new Error('not available')
}
const createProbe = (overrides: Partial<FileSystemProbe> = {}): FileSystemProbe => ({
  getType: (path) => (path === '/' ? 26 : 30),
  getRealPath: (path) => path,
  listMounts: fail,
  ...overrides,
})

test.each([
  ['linux', 'path', 'descriptor'],
  ['darwin', 'path', 'link'],
  ['freebsd', 'path', 'link'],
  ['win32', 'pipe', 'pipe'],
] as const)('%s addresses a socket by %s, and by %s if its path has more than 103 bytes', (platform, short, long) => {
  expect(getSocketRoute(`/${'é'.repeat(51)}`, platform)).toBe(short)
  expect(getSocketRoute(`/${'é'.repeat(51)}x`, platform)).toBe(long)
})

test('only Linux has a boot id, and a monotonic clock that stops in a suspend', () => {
  const platforms = ['linux', 'darwin', 'win32'] as const
  expect(platforms.filter((platform) => hasBootId(platform))).toEqual(['linux'])
  expect(platforms.filter((platform) => stopsClockInSuspend(platform))).toEqual(['linux'])
})

test.each([
  ['ext4', 0xef53, undefined, false],
  ['NFS', 0x6969, 'NFS', false],
  ['9P', 0x01021997, undefined, true],
])('Linux identifies %s by its type number', (_, type, network, belongsToHost) => {
  const probe = createProbe({ getType: () => type })
  expect(getNetworkFileSystem('/locks', 'linux', probe)).toBe(network)
  expect(isHostMount('/locks', 'linux', probe)).toBe(belongsToHost)
  expect(isHostMount('/locks', 'darwin', probe)).toBe(false)
})

test.each([
  ['linux', true, true],
  ['darwin', true, false],
  ['win32', false, false],
] as const)('%s has POSIX processes: %s, and /proc: %s', (platform, isPosix, hasProc) => {
  expect([hasPosixProcesses(platform), hasProcFileSystem(platform)]).toEqual([isPosix, hasProc])
})

test.each([
  ['darwin', '/bin/zsh', '/bin/zsh'],
  ['darwin', undefined, '/bin/sh'],
  ['win32', undefined, undefined],
  ['win32', '/bin/bash', undefined],
  ['win32', 'C:\\Git\\bin\\bash.exe', 'C:\\Git\\bin\\bash.exe'],
] as const)('on %s with SHELL=%s, the POSIX shell is %s', (platform, SHELL, expected) => {
  expect(getPosixShell({ SHELL }, platform)).toBe(expected)
})

describe('Windows', () => {
  test.each([
    ['C:\\locks', undefined],
    ['\\\\?\\C:\\locks', undefined],
    ['\\\\.\\C:\\locks', undefined],
    ['\\\\?\\Volume{26a21bda-a627-11d7-9931-806e6f6e6963}\\locks', undefined],
    ['\\\\server\\share\\locks', 'UNC path'],
    ['\\\\wsl$\\Debian\\locks', 'UNC path'],
    ['\\\\?\\UNC\\server\\share\\locks', 'UNC path'],
    ['\\\\.\\unc\\server\\share\\locks', 'UNC path'],
  ])('%s is on the network file system %s', (dir, expected) => {
    expect(getNetworkFileSystem(dir, 'win32', createProbe())).toBe(expected)
  })

  test('a mapped drive is a network file system', () => {
    const probe = createProbe({ getRealPath: () => '\\\\server\\share\\locks' })
    expect(getNetworkFileSystem('N:\\locks', 'win32', probe)).toBe('mapped to \\\\server\\share\\locks')
  })

  test('a drive without a real path is accepted', () => {
    expect(getNetworkFileSystem('R:\\locks', 'win32', createProbe({ getRealPath: fail }))).toBeUndefined()
  })
})

describe('macOS', () => {
  const listMounts = () => `/dev/disk3s1s1 on / (apfs, sealed, local, read-only, journaled)
/dev/disk3s5 on /System/Volumes/Data (apfs, local, journaled, nobrowse)
//ann@files/team on /Volumes/team (smbfs, nodev, nosuid, mounted by ann)
/dev/disk5s1 on /Volumes/team/image (hfs, local, nodev)
/dev/disk6s1 on /Volumes/team-usb (exfat, local, nodev)
//ann@files/old on /Volumes/Work on hold (2019) (afpfs, nodev, nosuid, mounted by ann)
files:/export on /System/Volumes/Data/mnt/export (nfs)
`

  test.each([
    ['/Volumes/team', 'SMB'],
    ['/Volumes/team/locks', 'SMB'],
    ['/Volumes/team/image/locks', undefined],
    ['/Volumes/team-usb/locks', undefined],
    ['/Volumes/Work on hold (2019)/locks', 'AFP'],
    ['/mnt/export/locks', 'NFS'],
    ['/System/Volumes/Data/mnt/export/locks', 'NFS'],
  ])('a directory that resolves to %s is on the network file system %s', (realPath, expected) => {
    expect(getNetworkFileSystem('/link', 'darwin', createProbe({ listMounts, getRealPath: () => realPath }))).toBe(expected)
  })

  test('does not run mount for the file system type of the startup disk', () => {
    const probe = createProbe({ getType: () => 26, listMounts: vi.fn(listMounts) })
    expect(getNetworkFileSystem('/Users/ann/locks', 'darwin', probe)).toBeUndefined()
    expect(probe.listMounts).not.toHaveBeenCalled()
  })

  test('accepts the directory if mount cannot run', () => {
    expect(getNetworkFileSystem('/Volumes/team', 'darwin', createProbe())).toBeUndefined()
  })
})
