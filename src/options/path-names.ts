/** Derives a lock name from a file path. Processes of different versions must agree on the name, so its format cannot change. */

import { createHash } from 'node:crypto'
import { lstatSync, readlinkSync, realpathSync } from 'node:fs'
import { type PlatformPath, posix, win32 } from 'node:path'
import { fileURLToPath } from 'node:url'
import { readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import { isUrl } from '../store/misplaced-options.js'
import { ignoresCase, type Platform, removeWindowsNamespace } from '../util/platform.js'
import { isLongName } from './names.js'

/** The most symbolic links that any supported system follows in one path. More indicate a loop. */
const MAX_LINKS = 63
/** The longest path of any supported system, which is Windows. */
const MAX_PATH_LENGTH = 32_767
/** The code points that a shortened name keeps. At four bytes each, they leave room for the digest. */
const HEAD_CODE_POINTS = 40
const TAIL_CODE_POINTS = 60
/** The errors that mean that no file has this path. `realpath` fails with EISDIR on some Windows RAM disks, which have no real paths. */
const NO_FILE_CODES = ['ENOENT', 'ENOTDIR', 'ENAMETOOLONG', 'EISDIR']

/** Implements `lockNameForPath()` with the path rules of `platform`. @throws LockOptionError */
export function toPathLockName(path: unknown, platform: Platform = process.platform): string {
  const isWindows = platform === 'win32'
  const text = readOption('path', path, () => checkPath(path, isWindows))
  let resolved: string
  try {
    resolved = new PathResolver(isWindows ? win32 : posix).resolve(text)
  } catch (cause) {
    // A guess could differ from the name that another process derives, and both would hold the lock.
    throw new LockOptionError('path', text, `could not be resolved (${(cause as Error).message})`, { cause })
  }
  // Lone surrogates become U+FFFD, as they do in node:fs.
  const name = Buffer.from(resolved).toString()
  return shorten(ignoresCase(platform) ? foldCase(name) : name)
}

function checkPath(path: unknown, isWindows: boolean): string {
  const url = getUrlText(path)
  const text = url === undefined ? path : parseUrl(url, isWindows)
  if (typeof text !== 'string') throw new LockOptionError('path', path, 'must be a string or a file: URL')
  if (text === '') throw new LockOptionError('path', text, "must not be empty. For the working directory, use '.'")
  if (text.length > MAX_PATH_LENGTH) throw new LockOptionError('path', text, `must have at most ${MAX_PATH_LENGTH} characters`)
  if (text.includes('\0')) throw new LockOptionError('path', text, 'must not contain a null byte')
  return text
}

/** Returns undefined if the path is not given as a URL. */
function getUrlText(path: unknown): string | undefined {
  if (isUrl(path)) return path.href

  // `import.meta.url` and `import.meta.resolve()` give a URL as a string.
  const isFileUrl = typeof path === 'string' && /^file:\//i.test(path)
  return isFileUrl ? path : undefined
}

function parseUrl(url: string, isWindows: boolean): string {
  try {
    return fileURLToPath(url, { windows: isWindows })
  } catch (cause) {
    throw new LockOptionError('path', url, `must be the file: URL of a local path (${(cause as Error).message})`, { cause })
  }
}

/** Resolves one path as `realpath -m` does: any component may be missing, also in the target of a symbolic link. */
class PathResolver {
  private linkCount = 0

  constructor(private readonly paths: PlatformPath) {}

  /** @param base the directory that a relative path starts from. Default: the working directory */
  resolve(path: string, base?: string): string {
    // Windows removes `..` before it follows links.
    if (this.paths === win32) return this.followLinks(win32.resolve(base ?? '', removeWindowsNamespace(path)))
    let current = posix.isAbsolute(path) ? '/' : (base ?? process.cwd())
    // On POSIX systems, `link/..` is the parent of the link's target.
    for (const part of path.split('/')) current = posix.join(part === '..' ? this.followLinks(current) : current, part)
    return this.followLinks(current)
  }

  /** @param path an absolute, normalized path */
  private followLinks(path: string): string {
    const { basename, dirname, join } = this.paths
    let rest = ''
    let current = path
    for (; dirname(current) !== current; current = dirname(current)) {
      const stats = ifExists(lstatSync, current)
      const target = stats?.isSymbolicLink() ? ifExists(readlinkSync, current) : undefined
      if (target !== undefined) return this.followLinks(join(this.resolveTarget(current, String(target)), rest))
      // The lock's holder may be replacing the file, and some systems then report the path of the deleted file. A file is therefore
      // resolved through its directory, unless it has a short name such as `CONFIG~1.JSO`, which only Windows can expand.
      const needsRealPath = stats?.isDirectory() || (stats !== undefined && this.paths === win32 && /~\d/.test(basename(current)))
      const realPath = needsRealPath ? ifExists(realpathSync.native, current) : undefined
      if (realPath !== undefined) return join(String(realPath), rest)
      rest = join(basename(current), rest)
    }
    // On Windows, the root may be a substituted or mapped drive.
    return join(this.paths === win32 ? String(ifExists(realpathSync.native, current) ?? current) : current, rest)
  }

  private resolveTarget(link: string, target: string): string {
    if (++this.linkCount > MAX_LINKS) throw Object.assign(new Error('ELOOP: too many symbolic links encountered'), { code: 'ELOOP' })
    return this.resolve(target, this.followLinks(this.paths.dirname(link)))
  }
}

function ifExists<T>(read: (path: string) => T, path: string): T | undefined {
  try {
    return read(path)
  } catch (error) {
    if (NO_FILE_CODES.includes((error as NodeJS.ErrnoException).code ?? '')) return undefined
    throw error
  }
}

/**
 * Maps all spellings that a case-insensitive file system treats as equal to one. The volume is not asked, because it cannot answer for a
 * missing file. Three conversions are needed for letters with several forms, such as `ẞ`, `ß` and `ss`.
 */
const foldCase = (path: string): string => path.normalize('NFD').toLowerCase().toUpperCase().toLowerCase().normalize('NFC')

/** Keeps both ends of a long path, because the end identifies the file and the start allows a query by prefix. */
function shorten(name: string): string {
  if (!isLongName(name)) return name
  const codePoints = [...name]
  const digest = createHash('sha256').update(name).digest('hex')
  return `${codePoints.slice(0, HEAD_CODE_POINTS).join('')}…${codePoints.slice(-TAIL_CODE_POINTS).join('')}#${digest}`
}
