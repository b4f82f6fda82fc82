/** Recognizes network file systems and host mounts. Each function takes the platform as a parameter, so that all can be tested on one. */

import { realpathSync, statfsSync } from 'node:fs'
import { posix } from 'node:path'
import type { Platform } from '../../../util/platform.js'

/** Network file systems on Linux, by `statfs` type. */
const LINUX_NETWORK_TYPES = new Map([
  [0x6969, 'NFS'],
  [0xff534d42, 'SMB'],
  [0xfe534d42, 'SMB'],
  [0x517b, 'SMB'],
  [0x5346414f, 'AFS'],
  [0x00c36400, 'Ceph'],
  [0x0bd00bd0, 'Lustre'],
])

/** File systems that mount a host directory into a Linux container or virtual machine: FUSE and virtiofs, 9P, VirtualBox, VMware. */
const LINUX_HOST_MOUNT_TYPES = new Set([0x65735546, 0x01021997, 0x786f4256, 0xbacbacbc])

/** Network file systems on macOS, by the name that `mount` prints. */
const MACOS_NETWORK_TYPES = new Map([
  ['nfs', 'NFS'],
  ['smbfs', 'SMB'],
  ['afpfs', 'AFP'],
  ['webdav', 'WebDAV'],
])

const MOUNT_TIMEOUT_MS = 2_000

/** The system calls that identify a file system. */
export interface FileSystemProbe {
  getType(path: string): number
  getRealPath(path: string): string
  /** Returns the output of the `mount` command. */
  listMounts(): string
}

const SYSTEM_PROBE: FileSystemProbe = {
  getType: (path) => statfsSync(path).type,
  getRealPath: (path) => realpathSync.native(path),
  listMounts: () =>
    process
      .getBuiltinModule('node:child_process')
      .execFileSync('/sbin/mount', { encoding: 'utf8', stdio: 'pipe', timeout: MOUNT_TIMEOUT_MS }),
}

/** Returns the kind of network file system that an existing directory is on, such as `NFS`. Undefined if it is local, or unknown. */
export function getNetworkFileSystem(dir: string, platform: Platform = process.platform, probe = SYSTEM_PROBE): string | undefined {
  try {
    if (platform === 'win32') return getWindowsNetworkFileSystem(dir, probe)
    if (platform === 'darwin') return getMacosNetworkFileSystem(dir, probe)
    return LINUX_NETWORK_TYPES.get(probe.getType(dir))
  } catch {
    // A sandbox may forbid `mount`, and some RAM disks on Windows have no real path. Neither is a reason to reject the directory.
    return undefined
  }
}

/** Whether an existing directory belongs to the host of this container or virtual machine. */
export function isHostMount(dir: string, platform: Platform = process.platform, probe = SYSTEM_PROBE): boolean {
  return platform === 'linux' && LINUX_HOST_MOUNT_TYPES.has(probe.getType(dir))
}

function getWindowsNetworkFileSystem(dir: string, probe: FileSystemProbe): string | undefined {
  if (isUncPath(dir)) return 'UNC path'
  // The real path of a directory on a mapped drive is a UNC path.
  const realPath = probe.getRealPath(dir)
  return isUncPath(realPath) ? `mapped to ${realPath}` : undefined
}

/** Matches `\\server\share` and `\\?\UNC\server\share`. Other paths that start with `\\?\` or `\\.\` name a local drive or volume. */
function isUncPath(path: string): boolean {
  return /^\\\\(?![?.]\\(?!UNC\\))/i.test(path)
}

/** macOS assigns most type numbers when it loads the driver, and Node.js does not expose the name of the type. `mount` prints it. */
function getMacosNetworkFileSystem(dir: string, probe: FileSystemProbe): string | undefined {
  // The usual case needs no child process.
  if (probe.getType(dir) === probe.getType('/')) return undefined
  // The directories of the data volume also appear in the root directory.
  const normalize = (path: string) => posix.join('/', path.replace(/^\/System\/Volumes\/Data(?=\/|$)/, ''), '/')
  const path = normalize(probe.getRealPath(dir))
  let innermost = { mountPoint: '', type: '' }
  for (const [, location = '', type = ''] of probe.listMounts().matchAll(/^.+? on (\/.*) \((\w+)[^()]*\)$/gm)) {
    const mountPoint = normalize(location)
    if (path.startsWith(mountPoint) && mountPoint.length >= innermost.mountPoint.length) innermost = { mountPoint, type }
  }
  return MACOS_NETWORK_TYPES.get(innermost.type)
}
