/** What differs between operating systems. Each function takes the platform as a parameter, so that all branches can be tested on one. */

import { posix, win32 } from 'node:path'

export type Platform = NodeJS.Platform

// Paths

/** Returns the absolute path. On Windows, a slash before the drive letter is dropped, as URLs have one: `/C:/locks`. */
export function resolvePath(path: string, platform: Platform = process.platform): string {
  return platform === 'win32' ? win32.resolve(path.replace(/^\/(?=[a-z]:)/i, '')) : posix.resolve(path)
}

/** Whether the text starts with a drive letter, as `C:\locks` does. */
export function startsWithDrive(text: string, platform: Platform = process.platform): boolean {
  return platform === 'win32' && /^[a-z]:[/\\]/i.test(text)
}

/** Whether file names are case-insensitive by default. */
export function ignoresCase(platform: Platform = process.platform): boolean {
  return platform === 'win32' || platform === 'darwin'
}

/** Converts `\\?\C:\a` to `C:\a`, and `\\?\UNC\server\share` to `\\server\share`. */
export function removeWindowsNamespace(path: string): string {
  return path.replace(/^[\\/]{2}[?.][\\/](?:(UNC[\\/])|(?=[a-z]:))/i, (_, unc) => (unc ? '\\\\' : ''))
}

// Sockets

/** The maximum length of a socket path. The limit, including the terminating NUL, is 108 bytes on Linux and 104 elsewhere. */
const MAX_SOCKET_PATH_BYTES = 103

/**
 * How a process addresses a socket file:
 *
 * - `pipe`: not at all. Node.js has no Unix domain sockets on Windows, and uses named pipes.
 * - `path`: by its path.
 * - `descriptor`: through a file descriptor for its directory in `/proc/self/fd`, because the path is too long.
 * - `link`: through a symbolic link to its directory, because the path is too long and there is no `/proc`.
 */
export type SocketRoute = 'pipe' | 'path' | 'descriptor' | 'link'

export function getSocketRoute(path: string, platform: Platform = process.platform): SocketRoute {
  if (platform === 'win32') return 'pipe'
  if (Buffer.byteLength(path) <= MAX_SOCKET_PATH_BYTES) return 'path'
  return platform === 'linux' ? 'descriptor' : 'link'
}

// Processes

/**
 * Whether processes work as POSIX specifies. Windows has no `/bin/sh`, no process groups and no signals between processes. A command there
 * is one string that each program parses itself, and Node.js cannot close the standard streams.
 */
export function hasPosixProcesses(platform: Platform = process.platform): boolean {
  return platform !== 'win32'
}

/** Whether `/proc` describes processes. On Windows, that path is an ordinary directory, which any user may create. */
export function hasProcFileSystem(platform: Platform = process.platform): boolean {
  return platform === 'linux' || platform === 'android'
}

/** Returns the user's POSIX shell. On Windows, there is one only if `SHELL` is a Windows path, as it is in Git Bash. */
export function getPosixShell(env = process.env, platform: Platform = process.platform): string | undefined {
  if (hasPosixProcesses(platform)) return env.SHELL || '/bin/sh'
  return startsWithDrive(env.SHELL ?? '', platform) ? env.SHELL : undefined
}

// Clocks

/** Whether the monotonic clock of Node.js stops while the system is suspended. On macOS and Windows, it keeps running. */
export function stopsClockInSuspend(platform: Platform = process.platform): boolean {
  return platform === 'linux'
}

/** Whether the system has a boot id. Such a system also has time namespaces, so its processes may have different monotonic clocks. */
export function hasBootId(platform: Platform = process.platform): boolean {
  return platform === 'linux'
}
